package scenario

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// WaitUntilRemoved waits until nothing is left of the addresses: no VIP object, no holder Lease, and on no
// node a bound address, a proxy neighbour entry, an IPVS service or an element of an nftables set.
func (s *Scenario) WaitUntilRemoved(ctx context.Context, addresses ...netip.Addr) error {
	return Until(ctx, func() error {
		for _, addr := range addresses {
			if _, err := s.VIP(ctx, addr); !apierrors.IsNotFound(err) {
				return errors.Join(fmt.Errorf("VIP %s still exists", addr), err)
			}
		}
		claims, err := s.HolderLeases(ctx)
		if err != nil {
			return err
		}
		for _, claim := range claims {
			for _, addr := range addresses {
				if strings.HasSuffix(claim, viprequest.VIPName(addr)) {
					return fmt.Errorf("claim %s still exists", claim)
				}
			}
		}
		nodes, err := s.Nodes(ctx)
		if err != nil {
			return err
		}
		for _, node := range nodes {
			traces, err := findInKernel(ctx, s.Cluster, node,
				append(kernelStates, kernelState{"proxy neighbour entry", "ip neigh show proxy"}),
				addresses)
			if err != nil {
				return err
			}
			if len(traces) > 0 {
				return fmt.Errorf("node %s still has %s", node, strings.Join(traces, ", "))
			}
		}
		return nil
	})
}

// kernelState is a kind of kernel state and the command that lists it.
type kernelState struct{ description, command string }

// kernelStates lists where a node's kernel may store an address. For an isolated datapath, the
// host answers for addresses while the fence exists.
var kernelStates = []kernelState{
	{"address", "ip -o addr show; ip -4 route show dev fl-h 2>/dev/null; " +
		"if nft list set inet fairlead-outside live 2>/dev/null | grep -q expires; then ip -6 " +
		"neigh show proxy; fi"},
	// A lab that does not use IPVS has no ipvsadm.
	{"IPVS service", InAllNamespaces(`if grep -qsE "^(TCP|UDP|SCTP|FWM)" /proc/net/ip_vs; then ipvsadm -Ln; fi`)},
	{"nftables element", InAllNamespaces("nft list table inet fairlead 2>/dev/null || true")},
}

// FindKernelState returns the kinds of kernel state that contain one of the addresses.
func FindKernelState(
	ctx context.Context, c cluster.Cluster, node string, addresses ...netip.Addr,
) (traces []string, err error) {
	return findInKernel(ctx, c, node, kernelStates, addresses)
}

func findInKernel(
	ctx context.Context, c cluster.Cluster, node string, states []kernelState,
	addresses []netip.Addr,
) (traces []string, err error) {
	for _, state := range states {
		text, err := c.Output(ctx, node, "sh", "-c", state.command)
		if err != nil {
			return nil, err
		}
		for _, addr := range addresses {
			if ContainsAddress(text, addr) {
				traces = append(traces, state.description+" "+addr.String())
			}
		}
	}
	return traces, nil
}

// ContainsAddress reports whether a text contains an address. A longer address with the same beginning or
// end does not count.
func ContainsAddress(text string, addr netip.Addr) bool {
	fields := strings.FieldsFunc(text, func(r rune) bool {
		return !strings.ContainsRune("0123456789abcdef.:", r)
	})
	for _, field := range fields {
		field = strings.TrimSuffix(field, ".") // the end of a sentence
		if strings.TrimSuffix(field, ":") == addr.String() ||
			strings.HasPrefix(field, addr.String()+":") && addr.Is4() {
			return true
		}
	}
	return false
}
