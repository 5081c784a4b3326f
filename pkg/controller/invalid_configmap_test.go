package controller

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

func TestAnInvalidLineKeepsItsServiceWhichCanStillBeEdited(t *testing.T) {
	for _, method := range []string{":DR", ":PROXY"} {
		for _, typo := range []string{"default/web:NATT", "web"} {
			withAndWithoutRestarts(t, method+" becomes "+typo, func(w *invalidWorld) {
				w.create(service("web", "IPv4", ofType(corev1.ServiceTypeClusterIP, 80, 443)))
				w.create(service("mail", "IPv4", ofType(corev1.ServiceTypeClusterIP, 25)))
				w.setConfigMap("203.0.113.5", "default/web"+method)
				w.wantMapped("203.0.113.5=web:80+web:443")
				before := w.specs()
				w.setConfigMap("203.0.113.5", typo)
				w.wantEvent(ReasonBadEntry, typo)
				w.settle()
				w.wantSpecs(before)

				w.edit("web", ofType(corev1.ServiceTypeClusterIP, 80, 8080))
				w.edit("web", withSourceRanges("198.51.100.0/24"))
				w.setConfigMap("203.0.113.5", typo+",default/mail", "203.0.113.6", typo)
				w.settle()
				w.wantMapped("203.0.113.5=mail:25+web:80 203.0.113.6=")
				if f := w.vips()[0].Spec.Frontends[1]; !slices.Equal(f.ClientRanges(), []string{"198.51.100.0/24"}) {
					w.Errorf("the source ranges are %v", f.SourceRanges)
				}
				if w.vips()[1].Spec.Owners[0].OpenPorts {
					w.Error("an invalid line opens all ports")
				}
				w.deleteService("web")
				w.wantMapped("203.0.113.5=mail:25 203.0.113.6=")
			})
		}
	}
}

func TestAnInvalidLineKeepsNothingElseOpen(t *testing.T) {
	for name, test := range map[string]struct {
		entries []string
		want    string
	}{
		"an invalid key for the same Service": {[]string{"203.0.113.500", "default/web"}, ""},
		"an invalid key for all ports":        {[]string{"203.0.113.600", ""}, ""},
		"an invalid address in a line":        {[]string{"x", "203.0.113.500=default/web"}, ""},
		"an invalid name at another address":  {[]string{"203.0.113.7", "web"}, "203.0.113.7="},
		"the method of another Service":       {[]string{"203.0.113.5", "default/mail:NATT"}, "203.0.113.5=mail:25"},
	} {
		withAndWithoutRestarts(t, name, func(w *invalidWorld) {
			w.create(service("web", "IPv4", ofType(corev1.ServiceTypeClusterIP, 80)))
			w.create(service("mail", "IPv4", ofType(corev1.ServiceTypeClusterIP, 25)))
			w.setConfigMap("203.0.113.5", "default/web,default/mail", "203.0.113.6", "")
			w.wantMapped("203.0.113.5=mail:25+web:80 203.0.113.6=")
			w.setConfigMap(test.entries...)
			w.wantEvent(ReasonBadEntry, test.entries[0])
			w.settle()
			w.wantMapped(test.want)
		})
	}
}

func TestAGuestLeavesDespiteAnInvalidMethodOfAnotherService(t *testing.T) {
	withMappedAddress(t, func(w *world, m mappedAddress) {
		w.create(m.clusterIPService(443))
		w.setConfigMap(m.key, "default/bank, default/shop")
		w.waitUntilIdle()
		w.create(m.requestingService("shop"))
		w.wantIngress("shop", m.addr)
		w.setConfigMap(m.key, "default/bank:NTA")
		w.wantIngress("shop", "")
		w.wantMapped(m.addr + "=bank:443")
	})
}

func TestTheMethodOfALineOverridesAnInvalidForwardingAnnotation(t *testing.T) {
	withAndWithoutRestarts(t, "DR becomes NAT", func(w *invalidWorld) {
		w.create(service("web", "IPv4", ofType(corev1.ServiceTypeClusterIP, 80)))
		w.setConfigMap("203.0.113.5", "default/web:DR")
		w.wantMapped("203.0.113.5=web:80")
		w.edit("web", annotated(viprequest.AnnotationForwarding, "typo"))
		w.settle()
		w.setConfigMap("203.0.113.5", "default/web:NAT")
		w.settle()
		if got := w.vips()[0].Spec.Frontends[0].Forwarding; got != v1alpha1.ForwardMasquerade {
			w.Errorf("the forwarding mode is %s", got)
		}
	})
}

func TestAMappedServiceAllowsOnlyItsValidSourceRanges(t *testing.T) {
	withAndWithoutRestarts(t, "a typo", func(w *invalidWorld) {
		w.create(service("web", "IPv4", ofType(corev1.ServiceTypeClusterIP, 80)))
		w.setConfigMap("203.0.113.5", "default/web")
		w.wantMapped("203.0.113.5=web:80")
		w.edit("web", annotated(corev1.AnnotationLoadBalancerSourceRangesKey, "198.51.100.0/24,10.0.0/8"))
		w.wantEvent(ReasonBadEntry, "10.0.0/8")
		w.settle()
		if f := w.vips()[0].Spec.Frontends[0]; !slices.Equal(f.SourceRanges, []string{"198.51.100.0/24"}) {
			w.Errorf("the source ranges are %v", f.SourceRanges)
		}
	})
}
