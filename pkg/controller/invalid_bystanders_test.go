package controller

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

func TestOnlyTheNamespacesThatAnInvalidListMentionsWait(t *testing.T) {
	withAndWithoutRestarts(t, "namespaces", func(w *invalidWorld) {
		w.createPool("public", 0, "198.51.100.0/28")
		w.createPoolWith("team", func(s *v1alpha1.VIPPoolSpec) { s.Namespaces = []string{"shop", "team-*"} }, "192.0.2.0/28")
		w.settle()
		w.create(service("bystander", "IPv4"))
		w.wantIngress("bystander", "198.51.100.0")

		w.editPool("team", func(s *v1alpha1.VIPPoolSpec) { s.Namespaces = []string{"shop, Default"} })
		w.settle()
		w.create(service("mentioned", "IPv4"))
		w.wantCondition("mentioned", "False", `Waiting for VIPPool "team"`)
	})
}

func TestAnInvalidRangeDelaysOnlyItsOwnFamily(t *testing.T) {
	withAndWithoutRestarts(t, "addresses", func(w *invalidWorld) {
		w.createPool("lan", 0, "198.51.100.0/28", "2001:db8::/64")
		w.createPool("dmz", 0, "192.0.2.1/28")
		w.settle()
		w.create(service("four", "IPv4"))
		w.create(service("six", "IPv6"))
		w.wantIngress("six", "2001:db8::")
		w.wantCondition("four", "False", `Waiting for VIPPool "dmz"`)
	})
}

// shareAnAddress lets the Services "owner" and "guest" share an address of the pool "internal".
func shareAnAddress(w *invalidWorld) {
	w.createPool("a-public", 0, "198.51.100.0/28")
	w.createPool("internal", 0, "192.0.2.0/28")
	w.settle()
	shares, pool := annotated(viprequest.AnnotationShareKey, "k"), annotated(viprequest.AnnotationPool, "internal")
	w.create(service("owner", "IPv4", shares, pool))
	w.wantIngress("owner", "192.0.2.0")
	w.create(service("guest", "IPv4", shares, pool, port(81), annotated(viprequest.AnnotationShareNamespaces, "*")))
	w.wantIngress("guest", "192.0.2.0")
}

func TestSharingEndsDespiteAnInvalidAddressRequest(t *testing.T) {
	withAndWithoutRestarts(t, "addresses", func(w *invalidWorld) {
		shareAnAddress(w)
		w.edit("guest", annotated(viprequest.AnnotationAddresses, "x"))
		w.edit("owner", func(svc *corev1.Service) { delete(svc.Annotations, viprequest.AnnotationShareKey) })
		w.settle()
		time.Sleep(time.Minute) // the grace period for sharing
		w.wantIngress("guest", "192.0.2.1")
	})
}

func TestAMisspelledShareKeyKeepsTheAddress(t *testing.T) {
	withAndWithoutRestarts(t, "share-key", func(w *invalidWorld) {
		shareAnAddress(w)
		w.edit("guest", func(svc *corev1.Service) {
			delete(svc.Annotations, viprequest.AnnotationShareKey)
			svc.Annotations["fairlead.dev/sharekey"] = "k"
		})
		w.settle()
		time.Sleep(time.Minute)
		w.wantIngress("guest", "192.0.2.0")

		w.edit("guest", func(svc *corev1.Service) { delete(svc.Annotations, "fairlead.dev/sharekey") })
		w.settle()
		time.Sleep(time.Minute)
		w.wantIngress("guest", "192.0.2.1")
	})
}

func TestAnInvalidPoolStillBlocksAYoungerPoolThatOverlapsIt(t *testing.T) {
	withAndWithoutRestarts(t, "nodeSelector", func(w *invalidWorld) {
		w.createPool("bank", time.Hour, "192.0.2.0/28")
		w.editPool("bank", func(s *v1alpha1.VIPPoolSpec) { s.Namespaces = []string{"bank"} })
		w.createPool("younger", 0, "192.0.2.0/28")
		w.settle()
		w.create(service("web", "IPv4"))
		w.editPool("bank", poolTypos["spec.nodeSelector"])
		w.settle()
		w.wantCondition("web", "False")
		w.wantVIPs("")
	})
}
