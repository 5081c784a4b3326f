package speaker

import "github.com/fairlead/fairlead/pkg/model"

// BoundOn returns the interface of this node that has the VIP's address, or "". Any goroutine may call it.
func (s *Speaker) BoundOn(vip string) string { return s.vipStates.findCommittedRow(vip).boundInterface }

// CheckFailure says why a health check fails, or returns "". Any goroutine may call it.
func (s *Speaker) CheckFailure(target model.Target) string {
	return s.health.Failure(target)
}
