package explain

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

func TestAPendingServiceGetsItsReason(t *testing.T) {
	type world struct {
		*Facts
		*Installation
		service *corev1.Service
	}
	leaderless := func(w world) { w.Leader.Spec.RenewTime.Time = timeAgo(time.Minute) }
	for name, test := range map[string]struct {
		change func(world)
		want   string
	}{
		"it is new":    {func(world) {}, "controller has not processed it yet"},
		"another type": {func(w world) { w.service.Spec.Type = corev1.ServiceTypeNodePort }, "its type is NodePort"},
		"a ConfigMap may be misplaced": {func(w world) {
			w.service.Spec.Type = corev1.ServiceTypeClusterIP
			w.Namespace = "lb"
			w.Deployments[0].Spec.Template.Spec.Containers[0].Args = []string{"--vip-configmap=$(NAMESPACE)/vips", "--vip-configmap-selector=a=b"}
		}, "only these ConfigMaps: lb/vips, and those with the label a=b in namespace lb"},
		"it is deleted": {func(w world) { w.service.DeletionTimestamp = metaTimeAgo(0) }, "it is being deleted"},
		"a finalizer keeps it": {func(w world) {
			w.service.DeletionTimestamp = metaTimeAgo(0)
			w.service.Finalizers = []string{"example.org/cleanup"}
		}, `finalizers ["example.org/cleanup"]`},
		"another class": {func(w world) { w.service.Spec.LoadBalancerClass = new("metallb") },
			`its spec.loadBalancerClass is "metallb", but Fairlead handles "fairlead.dev/lb". To use Fairlead`},
		"the controllers have another class": {func(w world) {
			w.service.Spec.LoadBalancerClass = new("fairlead.dev/lb")
			w.Deployments[0].Spec.Template.Spec.Containers[0].Args = []string{"--load-balancer-class", "inner"}
		}, `Fairlead handles "inner"`},
		"the class of the controllers is unknown": {func(w world) {
			w.service.Spec.LoadBalancerClass, w.Deployments = new("inner"), nil
		}, `handles "fairlead.dev/lb" by default`},
		"another load balancer serves it": {func(w world) {
			w.service.Spec.LoadBalancerClass = new("metallb")
			w.service.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "192.0.2.99"}}
		}, "Another load balancer has allocated"},
		"a class is needed": {func(w world) {
			w.Deployments[0].Spec.Template.Spec.Containers[0].Args = []string{"--classless=false"}
		}, "it has no spec.loadBalancerClass"},
		"no controller leads": {leaderless, "no controller is active"},
		"no controller is installed": {func(w world) {
			leaderless(w)
			w.Deployments = w.Deployments[:0]
		}, "has no Deployment fairlead-controller"},
		"the controllers are scaled to zero": {func(w world) {
			leaderless(w)
			w.Deployments[0].Spec.Replicas = new(int32(0))
		}, "has 0 replicas"},
		"the Lease cannot be read": {func(w world) { w.Leader = nil }, "controller has not processed it yet"},
		"no pool":                  {func(w world) { w.Pools = map[string]*v1alpha1.VIPPool{} }, "no VIPPool exists"},
		"an old refusal": {func(w world) {
			leaderless(w)
			w.service.Status.Conditions = []metav1.Condition{{Type: viprequest.ConditionAllocated, Message: "exhausted"}}
		}, "This may be out of date. No controller is active"},
	} {
		facts, in := healthyCluster(1)
		service := webService()
		test.change(world{&facts, &in, service})
		if got := Pending(facts, in, service); !strings.Contains(got, test.want) {
			t.Errorf("%s: %q lacks %q", name, got, test.want)
		}
	}
}
