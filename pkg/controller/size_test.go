package controller

import (
	"fmt"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

func withPortCount(count int) func(*corev1.Service) {
	return func(svc *corev1.Service) {
		svc.Spec.Ports = nil
		for i := range count {
			svc.Spec.Ports = append(svc.Spec.Ports, corev1.ServicePort{Name: fmt.Sprint("p", i), Port: int32(10_000 + i), Protocol: corev1.ProtocolUDP})
		}
	}
}

func withRangeCount(count int) func(*corev1.Service) {
	return func(svc *corev1.Service) {
		for i := range count {
			svc.Spec.LoadBalancerSourceRanges = append(svc.Spec.LoadBalancerSourceRanges, fmt.Sprintf("10.%d.%d.0/24", i/256, i%256))
		}
	}
}

func TestServiceConditionNamesTheExceededPoolLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/29")
		w.start()
		w.create(service("sip", "IPv4", withPortCount(500)))
		w.wantCondition("sip", "False", `500 ports, but VIPPool "a" allows only 100`)
		w.create(service("asks", "IPv4", withPortCount(101), requestsAddress("192.0.2.3")))
		w.wantCondition("asks", "False", "192.0.2.3 cannot be allocated, because the Service has 101 ports")
		w.create(service("names", "IPv4", withRangeCount(20_001), annotated(viprequest.AnnotationPool, "a")))
		w.wantCondition("names", "False", `Service has 20001 source ranges, but VIPPool "a" allows only 20000`, "raise spec.maxSourceRanges")
		w.create(service("small", "IPv4"))
		w.wantIngress("small", "192.0.2.0")
		w.editPool("a", func(s *v1alpha1.VIPPoolSpec) { s.MaxPorts = 500 })
		w.wantIngress("sip", "192.0.2.1")
		w.wantIngress("asks", "192.0.2.3")
	})
}

func TestServiceThatOutgrowsPoolLimitsKeepsItsAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/29")
		w.start()
		w.create(service("web", "IPv4"))
		w.wantIngress("web", "192.0.2.0")
		w.edit("web", withPortCount(101))
		w.wantCondition("web", "False", "Service has 101 ports", "Service keeps 192.0.2.0, but")
		w.wantIngress("web", "192.0.2.0")
		w.wantVIPs("192.0.2.0=web")
		w.edit("web", withPortCount(2))
		w.wantCondition("web", "True Allocated")
		w.wantVIPs("192.0.2.0=web+web")
	})
}
