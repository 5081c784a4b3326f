package controller

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// invalidWorld is a world for the tests of invalid values.
type invalidWorld struct {
	*world
	restarts bool
	stop     func()
}

// withAndWithoutRestarts runs a test twice. In one run, settle replaces the controller.
func withAndWithoutRestarts(t *testing.T, name string, test func(w *invalidWorld)) {
	for _, restarts := range []bool{false, true} {
		t.Run(fmt.Sprintf("%s/restarts=%t", name, restarts), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := &invalidWorld{world: newWorld(t), restarts: restarts}
				w.rejectUnknownChecks()
				_, w.stop = w.start(withConfigMapSource)
				test(w)
			})
		})
	}
}

// settle waits until the controller is idle. A new controller must not change any VIP.
func (w *invalidWorld) settle() {
	w.Helper()
	w.waitUntilIdle()
	if w.restarts {
		before := w.specs()
		w.stop()
		_, w.stop = w.start(withConfigMapSource)
		w.wantSpecs(before)
	}
}

// specs returns the specs of all VIPs by address.
func (w *world) specs() map[string]v1alpha1.VIPSpec {
	specs := map[string]v1alpha1.VIPSpec{}
	for _, vip := range w.vips() {
		specs[vip.Spec.Address] = vip.Spec
	}
	return specs
}

// wantSpecs waits until the controller is idle, and compares the specs of all VIPs.
func (w *world) wantSpecs(want map[string]v1alpha1.VIPSpec) {
	w.Helper()
	w.waitUntilIdle()
	if diff := cmp.Diff(want, w.specs()); diff != "" {
		w.Fatalf("VIPs (-want +got):\n%s", diff)
	}
}

// tcpPorts replaces the ports of a Service.
func tcpPorts(numbers ...int32) func(*corev1.Service) {
	return func(svc *corev1.Service) {
		svc.Spec.Ports = nil
		for _, number := range numbers {
			svc.Spec.Ports = append(svc.Spec.Ports, corev1.ServicePort{Name: fmt.Sprint("p", number), Port: number, Protocol: corev1.ProtocolTCP})
		}
	}
}

func withSourceRanges(sourceRanges ...string) func(*corev1.Service) {
	return func(svc *corev1.Service) { svc.Spec.LoadBalancerSourceRanges = sourceRanges }
}
