// Package standalone takes the place of a Kubernetes cluster for fairlead-lb. A file describes the
// VIPs, and every host reads a copy of the file. Package leaseless finds the holder of each VIP.
package standalone
