package scenario

import (
	"context"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// nodeASN is the AS number of the nodes.
const nodeASN = 64512

// CreateBGPPoolAndPeer creates the pool edge, which is announced by BGP, and the BGPPeer fabric for the lab's
// router. change may modify the BGPPeer, or be nil.
func (s *Scenario) CreateBGPPoolAndPeer(t testing.TB, change func(*v1alpha1.BGPPeerSpec)) {
	t.Helper()
	s.NamedPool(t, "edge", func(pool *v1alpha1.VIPPool) {
		pool.Spec.Announce = []v1alpha1.Announcement{v1alpha1.AnnounceBGP}
		pool.Spec.Priority = 1
	}, "198.51.100.0/28", "fd51::/124")
	s.CreateBGPPeer(t, "fabric", func(spec *v1alpha1.BGPPeerSpec) {
		router := s.HostAddress(t, "router", true)
		spec.Addresses = []v1alpha1.RouterAddress{v1alpha1.RouterAddress(router.String())}
		if change != nil {
			change(spec)
		}
	})
}

// CreateBGPPeer creates a BGPPeer that ends with the test.
func (s *Scenario) CreateBGPPeer(t testing.TB, name string, change func(*v1alpha1.BGPPeerSpec)) {
	t.Helper()
	peer := &v1alpha1.BGPPeer{Name: name}
	peer.Spec.LocalASN = nodeASN
	change(&peer.Spec)
	peers := s.Fairlead.FairleadV1alpha1().BGPPeers()
	_, err := peers.Create(t.Context(), peer, metav1.CreateOptions{})
	Must(t, err)
	t.Cleanup(func() {
		err := peers.Delete(context.Background(), name, metav1.DeleteOptions{})
		if !apierrors.IsNotFound(err) {
			Must(t, err)
		}
	})
}
