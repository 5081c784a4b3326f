package explain

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

func oldService(t *testing.T, spec, ingress string) corev1.Service {
	t.Helper()
	var service corev1.Service
	text := "{metadata: {namespace: shop, name: old}, spec: {ports: [{port: 80}], " + spec + "}, status: {loadBalancer: {ingress: [" +
		ingress + "]}}}"
	if err := yaml.Unmarshal([]byte(text), &service); err != nil {
		t.Fatal(err)
	}
	return service
}

func convertedPool() *v1alpha1.VIPPool {
	pool := &v1alpha1.VIPPool{Spec: v1alpha1.VIPPoolSpec{Addresses: []v1alpha1.AddressRange{"192.0.2.0/28"}}}
	pool.Name = "lan"
	return pool
}

const withKubeVIPClass = "type: LoadBalancer, loadBalancerClass: kube-vip.io/kube-vip-class"

func TestTheForecastOmitsNoAddressThatStopsWorking(t *testing.T) {
	for name, test := range map[string]struct{ spec, ingress, want string }{
		"another class in a pool":  {withKubeVIPClass, "{ip: 192.0.2.5}", "Helm value loadBalancerClass to kube-vip.io/kube-vip-class"},
		"recreating needs a pin":   {withKubeVIPClass, "{ip: 192.0.2.5}", "the annotation fairlead.dev/addresses=192.0.2.5"},
		"another class in no pool": {withKubeVIPClass, "{ip: 100.64.0.7}", "To move it to Fairlead, add the address to a VIPPool"},
		"externalIPs in a pool":    {"type: ClusterIP, externalIPs: [192.0.2.5]", "", "To keep it, change the Service's type to LoadBalancer"},
		"externalIPs in no pool":   {"type: LoadBalancer, externalIPs: [100.64.0.7]", "", "To keep it, add it to a VIPPool, set the annotation"},
		"externalIPs of a node":    {"type: ClusterIP, externalIPs: [192.0.2.1]", "", ""},
		"only a host name":         {"type: LoadBalancer", "{hostname: shop.example}", "only the host name shop.example"},
	} {
		facts, in := healthyCluster(4)
		talosAt("192.0.2.1")(&facts)
		in.Services = []corev1.Service{oldService(t, test.spec, test.ingress)}
		got := strings.Join(New(facts).ForecastMigration(in, []*v1alpha1.VIPPool{convertedPool()}, nil, model.ClusterAddresses{}), "\n")
		if !strings.Contains(got, test.want) || test.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestStatusAndWhyNameAServiceThatAMigrationLeftBehind(t *testing.T) {
	for address, leftBehind := range map[string]bool{"192.0.2.5": true, "100.64.0.7": false} {
		facts, in := healthyCluster(1)
		facts.Pools = map[string]*v1alpha1.VIPPool{"lan": convertedPool()}
		in.Services = []corev1.Service{oldService(t, withKubeVIPClass, "{ip: "+address+"}")}
		if why := Pending(facts, in, &in.Services[0]); strings.Contains(why, "--load-balancer-class") != leftBehind {
			t.Errorf("%s: why says %q", address, why)
		}
		facts.VIPs = nil
		var part Part
		New(facts).checkServices(&part, &in)
		if len(part.Problems) > 0 || (len(part.Notes) == 1) != leftBehind {
			t.Errorf("%s: status has the problems %v and the notes %v", address, part.Problems, part.Notes)
		}
	}
}
