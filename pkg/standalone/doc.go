// Package standalone replaces the Kubernetes cluster for fairlead-lb. A configuration file describes the VIPs, and
// every host reads its own copy. Package leaseless elects the holder of each VIP.
package standalone
