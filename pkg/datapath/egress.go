package datapath

import (
	"github.com/fairlead/fairlead/pkg/model"
)

// queueEgressChanges queues the pods whose egress SNAT has changed in the nftables table, so that FlushLocalConnections
// deletes their stale conntrack entries.
func (s *step) queueEgressChanges() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for was, is := range model.Changes(s.egress, s.table.Egress, model.Egress.Compare) {
		s.stale.AddPod(was.Pod)
		s.stale.AddPod(is.Pod)
	}
	s.egress = s.table.Egress
}
