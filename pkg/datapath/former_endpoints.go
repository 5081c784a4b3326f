package datapath

import "github.com/fairlead/fairlead/pkg/model"

// QueueUDPEndpoints makes the next FlushLocalConnections delete the conntrack entries of UDP flows that another
// program, such as kube-proxy, has DNATed to an address that is no longer among the given endpoints.
func (d *Datapath) QueueUDPEndpoints(endpoints []model.UDPEndpoints) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.flowsToFlush.Endpoints = append(d.flowsToFlush.Endpoints, endpoints...)
}
