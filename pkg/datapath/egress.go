package datapath

import (
	"github.com/fairlead/fairlead/pkg/model"
)

// queueEgressFlush queues the pods whose egress SNAT has changed in the nftables table, so that FlushLocalConnections
// deletes their stale conntrack entries.
func (s *applyStep) queueEgressFlush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for was, is := range model.Changes(s.egressSNATs, s.tableContent.Egress, model.Egress.Compare) {
		s.flowsToFlush.AddPod(was.Pod)
		s.flowsToFlush.AddPod(is.Pod)
	}
	s.egressSNATs = s.tableContent.Egress
}
