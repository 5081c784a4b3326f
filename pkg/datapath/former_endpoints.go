package datapath

import "github.com/fairlead/fairlead/pkg/model"

// QueueUDPEndpoints makes the next FlushLocalConnections remove the UDP flows that other programs have sent to
// any address but these endpoints.
func (d *Datapath) QueueUDPEndpoints(endpoints []model.UDPEndpoints) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stale.Endpoints = append(d.stale.Endpoints, endpoints...)
}
