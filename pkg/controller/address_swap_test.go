package controller

import (
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
)

func TestServicesExchangeTheirAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPoolWith("a", reuseDelay(300), "192.0.2.0/29")
		w.start()
		names, addrs := []string{"a", "b", "c"}, []string{"192.0.2.1", "192.0.2.2", "192.0.2.3"}
		for i, name := range names {
			w.create(service(name, "IPv4", func(svc *corev1.Service) { svc.Spec.LoadBalancerIP = addrs[i] }))
			w.wantIngress(name, addrs[i])
		}
		w.create(service("elsewhere", "IPv4", inNamespace("other"), requestsAddress("192.0.2.1"))) // a Service in another namespace must not get a swapped address
		for i, name := range names {
			w.edit(name, func(svc *corev1.Service) { svc.Spec.LoadBalancerIP = addrs[(i+1)%3] })
		}
		for i, name := range names {
			w.wantIngress(name, addrs[(i+1)%3])
		}
		w.wantVIPs("192.0.2.1=c 192.0.2.2=a 192.0.2.3=b")
	})
}
