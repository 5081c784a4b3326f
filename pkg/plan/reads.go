package plan

import (
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// vipPlanReads records which of the frequently changing facts the plan of one VIP has read. The finished plan cannot
// tell, because a node that does not balance a frontend discards most of what it has computed.
//
// A vipSnapshot hides these facts, so the methods in this file are the only way to read them.
type vipPlanReads struct {
	// health lists the addresses of the health check targets whose results were read.
	health []netip.AddrPort
	// liveness lists the keys that were looked up in Snapshot.DeadNodes.
	liveness []string
	// drains is true if the plan has read something that may change with Snapshot.DrainGeneration.
	drains                           bool
	ejections, arrival, failedHolder bool
}

// hideRecordedFacts removes the facts that vipPlanReads records from a copy of the snapshot.
func (s *Snapshot) hideRecordedFacts() {
	s.Health = Health{}
	s.DeadNodes = nil
	s.Arriving = nil
	s.FailedHolders = nil
	s.DrainProgress = nil
	s.KeepsSYNService = nil
}

// targetHealth has the results of the health check of one target. The type Health describes the fields.
type targetHealth struct{ down, hasResult, upOnOwnNode bool }

func (s *vipSnapshot) healthOf(target model.Target) targetHealth {
	s.reads.health = append(s.reads.health, target.Addr)
	return targetHealth{down: s.full.Down[target], hasResult: s.full.HasResult[target], upOnOwnNode: s.full.UpOnOwnNode[target]}
}

// ejectedBackends returns Health.Ejected. The caller may only look up the backends of its own VIP.
func (s *vipSnapshot) ejectedBackends() map[model.PortBackend]bool {
	s.reads.ejections = true
	return s.full.Ejected
}

// deadNode returns the name of the dead node with a given name or address, or "" if there is none.
func (s *vipSnapshot) deadNode(host string) string {
	s.reads.liveness = append(s.reads.liveness, host)
	return s.full.DeadNodes[host]
}

func (s *vipSnapshot) isArriving(vip string) bool {
	s.reads.arrival = true
	return s.full.Arriving[vip]
}

func (s *vipSnapshot) failedHolder(vip string) FailedHolder {
	s.reads.failedHolder = true
	return s.full.FailedHolders[vip]
}

func (s *vipSnapshot) progressOf(drain Drain) (since time.Duration, empty bool) {
	s.reads.drains = true
	if s.full.DrainProgress == nil {
		return 0, false
	}
	return s.full.DrainProgress(drain)
}

// keepsSYNService records only a positive answer, because only a plan can create such a service, and the next plan of that VIP
// then asks again. Otherwise every Transparent VIP would be planned again at each DrainGeneration.
func (s *vipSnapshot) keepsSYNService(port model.Frontend) bool {
	keeps := s.full.KeepsSYNService != nil && s.full.KeepsSYNService(port)
	s.reads.drains = s.reads.drains || keeps
	return keeps
}
