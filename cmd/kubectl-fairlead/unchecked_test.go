package main

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// newHealthyCluster returns a cluster in which all Services have an address.
func newHealthyCluster(t *testing.T) *fakeCluster {
	t.Helper()
	f := newFakeCluster()
	if err := f.core.Tracker().Add(lease("fairlead-controller", "", "c1")); err != nil {
		t.Fatal(err)
	}
	if err := f.core.CoreV1().Services("shop").Delete(t.Context(), "poor", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	return f
}

func TestStatusSaysThatItSkippedTheConfigMaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newHealthyCluster(t)
		f.core.PrependReactor("list", "configmaps", forbidReaction)
		if out, status, err := f.run(t, "status"); status != 0 || !strings.Contains(out, "Not read: configmaps is forbidden") {
			t.Errorf("status %d, error %v, output\n%s", status, err, out)
		}
	})
}

func TestWhyForAllServicesIncludesThoseWithoutAVIP(t *testing.T) {
	for name, test := range map[string]struct {
		spec corev1.ServiceSpec
		want int
	}{
		"a Service that waits":    {corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer}, statusUnhealthy},
		"a misspelled class":      {corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer, LoadBalancerClass: new("fairlead.dev/x")}, statusUnhealthy},
		"another load balancer":   {corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer, LoadBalancerClass: new("metallb")}, 0},
		"a Service of other type": {corev1.ServiceSpec{Type: corev1.ServiceTypeClusterIP}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newHealthyCluster(t)
			for _, service := range []*corev1.Service{
				{Namespace: "shop", Name: "new", Spec: test.spec},
				{Namespace: "shop", Name: "web", Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer}},
			} {
				if err := f.core.Tracker().Add(service); err != nil {
					t.Fatal(err)
				}
			}
			for _, args := range [][]string{{"why", "-A"}, {"why", "-A", "-o", "json"}} {
				out, status, err := f.run(t, args...)
				isListed := strings.Contains(out, "Service shop/new has no VIP: ")
				if status != test.want || isListed != (test.want != 0) || !strings.Contains(out, "192.0.2.10 is announced") {
					t.Errorf("%s: status %d, error %v, output\n%s", name, status, err, out)
				}
			}
		})
	}
}

func TestWhyForAllServicesSaysThatItCannotListThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster()
		f.core.PrependReactor("list", "services", forbidReaction)
		if out, status, err := f.run(t, "why", "-A"); status != 0 || !strings.Contains(out, "Services without a VIP are not shown") {
			t.Errorf("status %d, error %v, output\n%s", status, err, out)
		}
		for _, name := range []string{"192.0.2.10", other6} {
			if err := f.fairlead.FairleadV1alpha1().VIPs().Delete(t.Context(), name, metav1.DeleteOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		if _, status, err := f.run(t, "why", "-A"); status != statusError || !strings.Contains(fmt.Sprint(err), "services is forbidden") {
			t.Errorf("without VIPs: status %d, error %v", status, err)
		}
	})
}
