package controller

import (
	"context"
	"fmt"
	"net/netip"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	corefake "k8s.io/client-go/kubernetes/fake"
	k8stesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
	fairleadfake "github.com/fairlead/fairlead/pkg/generated/clientset/versioned/fake"
)

// BenchmarkOneMoreService allocates and releases the address of one Service among many others. The
// time includes the controller and the fake API server.
func BenchmarkOneMoreService(b *testing.B) {
	klog.SetLogger(klog.Logger{}) // thousands of lines would bury the figures
	b.Cleanup(klog.ClearLogger)
	for _, others := range []int{10, 10_000} {
		b.Run(fmt.Sprintf("others=%d", others), func(b *testing.B) {
			bench := newBench(b)
			addr := netip.MustParseAddr("10.0.0.0")
			for i := range others {
				bench.addAllocatedService(fmt.Sprint("svc", i), addr)
				addr = addr.Next()
			}
			b.ReportAllocs()
			i := 0
			for b.Loop() {
				i++
				bench.cycle(fmt.Sprint("one-more-", i))
			}
		})
	}
}

// bench is a controller without running workers. The benchmark fills the caches directly.
type bench struct {
	testing.TB
	*Controller
	core     *corefake.Clientset
	fairlead *fairleadfake.Clientset
	services cache.Indexer
}

func newBench(tb testing.TB) *bench {
	b := &bench{TB: tb, core: corefake.NewSimpleClientset(), fairlead: fairleadfake.NewSimpleClientset()}
	uids := 0
	b.fairlead.PrependReactor("create", "vips", func(action k8stesting.Action) (bool, runtime.Object, error) {
		uids++
		metaOf(action.(k8stesting.CreateActionImpl).Object).SetUID(types.UID(fmt.Sprint("uid-", uids)))
		return false, nil, nil
	})
	c, err := New(Config{Core: b.core, Fairlead: b.fairlead, Recorder: &record.FakeRecorder{}, Registry: prometheus.NewRegistry(),
		Rules: viprequest.Rules{Classless: true}})
	if err != nil {
		tb.Fatal(err)
	}
	b.Controller, b.services = c, c.coreInformers.Core().V1().Services().Informer().GetIndexer()
	b.allocator.SetPools([]*v1alpha1.VIPPool{{
		Name: "a",
		Spec: v1alpha1.VIPPoolSpec{Addresses: []v1alpha1.AddressRange{"10.0.0.0/8"}},
	}})
	return b
}

func (b *bench) service(name string) *corev1.Service {
	return service(name, "IPv4", func(s *corev1.Service) { s.UID = types.UID(name) })
}

// addAllocatedService adds a Service that already has an address to the caches.
func (b *bench) addAllocatedService(name string, addr netip.Addr) {
	svc := b.service(name)
	request, err := b.config.Rules.Request(svc)
	if err != nil {
		b.Fatal(err)
	}
	vip := &v1alpha1.VIP{Name: viprequest.VIPName(addr), UID: types.UID(addr.String()),
		Labels: map[string]string{v1alpha1.LabelManagedBy: v1alpha1.ManagedBy}}
	vip.Spec, _ = b.desiredVIPSpec(vipContributionOfService(request, &ipam.Request{Requester: ipam.Service(serviceKey(svc))}), vip, addr)
	svc.Status.LoadBalancer.Ingress = b.ingressForVIPs(svc, []*v1alpha1.VIP{vip})
	_ = b.services.Add(svc)
	_ = b.vipIndexer.Add(vip)
	b.vipChanged(nil, vip)
	b.serviceChanged(nil, svc)
}

func (b *bench) cycle(name string) {
	ctx := context.Background()
	svc := b.service(name)
	key := serviceKey(svc)
	if err := b.core.Tracker().Add(svc); err != nil {
		b.Fatal(err)
	}
	_ = b.services.Add(svc)
	b.serviceChanged(nil, svc)
	if err := b.reconcileService(ctx, key); err != nil {
		b.Fatal(err)
	}
	_ = b.core.Tracker().Delete(corev1.SchemeGroupVersion.WithResource("services"), "default", name)
	_ = b.services.Delete(svc)
	b.serviceDeleted(svc)
	vip := b.deliverVIPEvent(ctx, nil)
	if err := b.reconcileService(ctx, key); err != nil {
		b.Fatal(err)
	}
	vip = b.deliverVIPEvent(ctx, vip)
	if err := b.reconcileVIP(ctx, vip.Name); err != nil {
		b.Fatal(err)
	}
	_ = b.vipIndexer.Delete(vip)
	b.vipDeleted(vip)
	b.core.ClearActions()
	b.fairlead.ClearActions()
	for b.serviceQueue.Len() > 0 {
		item, _ := b.serviceQueue.Get()
		b.serviceQueue.Done(item)
	}
	for b.vipQueue.Len() > 0 {
		item, _ := b.vipQueue.Get()
		b.vipQueue.Done(item)
	}
}

// deliverVIPEvent passes the only VIP object in the fake API server to the controller, as a watch event would.
func (b *bench) deliverVIPEvent(ctx context.Context, old *v1alpha1.VIP) *v1alpha1.VIP {
	list, err := b.fairlead.FairleadV1alpha1().VIPs().List(ctx, metav1.ListOptions{})
	if err != nil || len(list.Items) != 1 {
		b.Fatalf("%d VIPs, error %v", len(list.Items), err)
	}
	vip := &list.Items[0]
	_ = b.vipIndexer.Add(vip)
	b.vipChanged(old, vip)
	return vip
}
