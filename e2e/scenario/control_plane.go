package scenario

import (
	"context"
	"fmt"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
)

// ControlPlaneMembers lists the nodes that run an API server and an etcd member. Only a lab with --control-planes has any.
func (s *Scenario) ControlPlaneMembers(ctx context.Context) ([]cluster.Member, error) {
	lab, ok := s.Cluster.(*cluster.Lab)
	if !ok {
		return nil, nil
	}
	return lab.Members(ctx)
}

// RequireControlPlanes skips a test unless so many nodes are members of the control plane.
func (s *Scenario) RequireControlPlanes(t testing.TB, count int) {
	t.Helper()
	members, err := s.ControlPlaneMembers(t.Context())
	Must(t, err)
	if len(members) != count {
		t.Skipf("needs a lab with --control-planes %d: run make test-lab NAME=real-nodes", count)
	}
}

// PinAPIServer leads all connections of speakers and controllers to the API server of a node. It waits until all use it.
func (s *Scenario) PinAPIServer(ctx context.Context, node string) error {
	if err := s.Fault(ctx, cluster.PinAPI, node); err != nil {
		return err
	}
	return Until(ctx, func() error { return s.CheckPinned(ctx, node) })
}

// CheckPinned returns an error unless all speakers and controllers are connected to the API server of a node, and
// to no other.
func (s *Scenario) CheckPinned(ctx context.Context, node string) error {
	members, err := s.ControlPlaneMembers(ctx)
	if err != nil {
		return err
	}
	hosts, err := s.Hosts(ctx)
	if err != nil {
		return err
	}
	for _, member := range members {
		if member.Node != node && len(member.Clients) > 0 {
			return fmt.Errorf("the API server of %s has clients, too: %v", member.Node, member.Clients)
		}
		for _, host := range hosts {
			client := host.Role == cluster.RoleNode || host.Role == cluster.RoleController
			mustConnect := member.Node == node && client && !host.Off
			if mustConnect && member.Clients[host.Name] == 0 {
				return fmt.Errorf("%s has no connection to the API server of %s", host.Name, node)
			}
		}
	}
	return nil
}

// EtcdLeader returns the node whose etcd member leads.
func (s *Scenario) EtcdLeader(ctx context.Context) (string, error) {
	members, err := s.ControlPlaneMembers(ctx)
	if err != nil {
		return "", err
	}
	for _, member := range members {
		if member.Leader {
			return member.Node, nil
		}
	}
	return "", fmt.Errorf("etcd has no leader: %+v", members)
}

// checkAPIEndpoints returns an error unless all API servers are endpoints of the Service kubernetes.
func (s *Scenario) checkAPIEndpoints(ctx context.Context) error {
	members, err := s.ControlPlaneMembers(ctx)
	for _, member := range members {
		if !member.Endpoint {
			return fmt.Errorf("the API server of %s is no endpoint of the Service kubernetes", member.Node)
		}
	}
	return err
}
