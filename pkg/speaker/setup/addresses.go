package setup

import (
	"errors"
	"net/netip"

	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/model"
)

// addresses returns the datapath.Addresses implementation for --placement=host.
func (n *Node) addresses(kernel *netif.Kernel) datapath.Addresses {
	switch {
	case n.standalone():
		kernel.RoutedName = netif.StandaloneRouted
		return standaloneAddresses{kernel}
	case n.NoPolicyLoop:
		return withoutPolicyLoop{kernel}
	}
	return kernel
}

// standaloneAddresses is the datapath.Addresses of fairlead-lb. It does not touch the tunnel devices and the routes for
// pods: fairlead-lb does not need them, and they may belong to a speaker on the same host.
type standaloneAddresses struct{ *netif.Kernel }

func (standaloneAddresses) ConfigureDecap(_, _ []netip.Addr) (int, error) { return 0, nil }
func (standaloneAddresses) EnsurePolicyLoop([]netip.Addr) (model.PolicyLoop, int, error) {
	return model.PolicyLoop{}, 0, nil
}

var errNoPolicyLoop = errors.New("the speaker runs with --no-policy-loop. Remove that flag, or use --placement=isolated")

type withoutPolicyLoop struct{ *netif.Kernel }

func (w withoutPolicyLoop) EnsurePolicyLoop(pods []netip.Addr) (model.PolicyLoop, int, error) {
	_, changed, err := w.Kernel.EnsurePolicyLoop(nil)
	if len(pods) > 0 {
		err = errors.Join(errNoPolicyLoop, err)
	}
	return model.PolicyLoop{}, changed, err
}
