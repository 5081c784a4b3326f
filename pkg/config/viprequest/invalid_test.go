package viprequest

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

const heldAddress = "192.0.2.1"

// annotationValues has two valid values and the typos of an annotation. Where it matters, the second value opens less
// than the first.
type annotationValues struct {
	first, second string
	typos         []string
}

var (
	addressValues   = annotationValues{heldAddress, heldAddress, []string{"192.0.2.x", "192.0.2.x,192.0.2.2"}}
	poolValues      = annotationValues{"lan", "dmz", nil}
	shareKeyValues  = annotationValues{"one", "two", nil}
	namespaceValues = annotationValues{"bank,shop", "shop", nil}
)

// valuesOfAnnotations lists every annotation that Fairlead reads. Each is also tried with a value that is too long.
var valuesOfAnnotations = map[string]annotationValues{
	AnnotationAddresses: addressValues, metalLBAddresses: addressValues, metalLBOldAddresses: addressValues,
	kubeVIPAddresses: addressValues, ciliumAddresses: addressValues, ciliumOldAddresses: addressValues,
	AnnotationPool: poolValues, metalLBPool: poolValues, metalLBOldPool: poolValues,
	AnnotationShareKey: shareKeyValues, metalLBShareKey: shareKeyValues, metalLBOldShareKey: shareKeyValues,
	ciliumShareKey: shareKeyValues, ciliumOldShareKey: shareKeyValues,
	AnnotationShareNamespaces: namespaceValues, ciliumNamespaces: namespaceValues, ciliumOldNamespaces: namespaceValues,

	AnnotationBackend:       {"Nodes", "NodePort", []string{"Node"}},
	AnnotationBackendPort:   {"8080", "8081", []string{"http", "0"}},
	AnnotationBackendNodes:  {"role=edge", "role=core", []string{"role in edge"}},
	AnnotationForwarding:    {"Direct", "Masquerade", []string{"NAT"}},
	AnnotationScheduler:     {"rr", "lc", []string{"round-robin"}},
	AnnotationHealthCheck:   {"{type: HTTP, path: /healthz}", "{type: TCP}", []string{"{typ: HTTP}", "{quorum: 2}"}},
	AnnotationProxyProtocol: {"v2:80", "v1", []string{"v3", "v2:81"}},
	AnnotationPortRanges:    {"1000-1999/UDP", "1000-1099/UDP", []string{"20-10"}},
	AnnotationEgress:        {"true", "10.0.0.0/8", []string{"yes", "2001:db8::/32"}},

	kubeVIPEgress:        {"true", "false", []string{"ture"}},
	kubeVIPEgressAllowed: {"10.0.0.0/8,172.16.0.0/12", "10.0.0.0/9", []string{"10.0.0.0/88", "2001:db8::/32"}},
	kubeVIPEgressDenied:  {"10.64.0.0/10", "10.64.0.0/10,10.0.0.0/16", []string{"10.64.0.0/100"}},
}

var (
	backendKeys     = []string{AnnotationBackend, AnnotationBackendPort, AnnotationBackendNodes}
	kubeVIPListKeys = []string{kubeVIPEgressAllowed, kubeVIPEgressDenied}
)

func TestEveryAnnotationIsTriedWithInvalidValues(t *testing.T) {
	// Each value of kubeVIPEgressPorts turns egress off, so none of them is invalid.
	got := append(slices.Collect(maps.Keys(valuesOfAnnotations)), kubeVIPEgressPorts)
	want := slices.Concat(ownKeys, foreignKeys)
	if diff := cmp.Diff(slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(got))); diff != "" {
		t.Errorf("valuesOfAnnotations (-want +got):\n%s", diff)
	}
}

// serviceUsing returns a Service that has an address, and a valid value for every setting. One of them comes from key.
func serviceUsing(key string) *corev1.Service {
	keys := slices.DeleteFunc(slices.Clone(ownKeys), func(own string) bool { return own == ownKeyFor(key) })
	switch key {
	case kubeVIPEgress, kubeVIPEgressAllowed, kubeVIPEgressDenied:
		keys = append(keys, kubeVIPEgress, kubeVIPEgressAllowed, kubeVIPEgressDenied)
	case ciliumNamespaces, ciliumOldNamespaces:
		keys[slices.Index(keys, AnnotationShareKey)] = ciliumShareKey
	}
	svc := &corev1.Service{Namespace: "default", Name: "web", Annotations: map[string]string{}}
	svc.Spec.Ports = []corev1.ServicePort{{Name: "http", Port: 80}, {Name: "https", Port: 443}}
	svc.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: heldAddress}}
	for _, name := range append(keys, key) {
		svc.Annotations[name] = valuesOfAnnotations[name].first
	}
	return svc
}

// editsBeside returns the edits of a Service that must apply while the annotation invalid has a typo.
func editsBeside(svc *corev1.Service, invalid string) map[string]func(*corev1.Service) {
	edits := map[string]func(*corev1.Service){
		"no edit":       func(*corev1.Service) {},
		"a port closes": func(svc *corev1.Service) { svc.Spec.Ports = svc.Spec.Ports[:1] },
		"source ranges": func(svc *corev1.Service) { svc.Spec.LoadBalancerSourceRanges = []string{"198.51.100.0/24"} },
		"Local":         func(svc *corev1.Service) { svc.Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal },
	}
	for key := range svc.Annotations {
		if key == invalid || slices.Contains(backendKeys, key) && slices.Contains(backendKeys, invalid) {
			continue // the three backend annotations count as one value
		}
		edits[key+" changes"] = annotate(key, valuesOfAnnotations[key].second)
		if !slices.Contains(kubeVIPListKeys, key) { // more destinations would depend on the invalid value
			edits[key+" is removed"] = func(svc *corev1.Service) { delete(svc.Annotations, key) }
		}
	}
	return edits
}

// reconcile stores the frontends of a Service in a VIP, as the controller does.
func reconcile(svc *corev1.Service, vip *v1alpha1.VIP) Request {
	svc = svc.DeepCopy()
	Trim(svc)
	request, _ := Rules{Foreign: true}.Request(svc)
	request.ReadStored(vip)
	vip.Spec.Frontends = request.Frontends(corev1.IPv4Protocol)
	return request
}

// frontendsAfter applies edits one by one, and returns the last request and the frontends.
func frontendsAfter(svc *corev1.Service, edits ...func(*corev1.Service)) (Request, []v1alpha1.Frontend) {
	svc, vip := svc.DeepCopy(), &v1alpha1.VIP{Name: heldAddress}
	request := reconcile(svc, vip)
	for _, edit := range edits {
		edit(svc)
		reconcile(svc, vip)
		request = reconcile(svc, vip) // the write of the VIP causes another reconcile
	}
	return request, vip.Spec.Frontends
}

func TestAnInvalidAnnotationKeepsExactlyWhatItProduced(t *testing.T) {
	for key, values := range valuesOfAnnotations {
		svc := serviceUsing(key)
		for _, typo := range append(slices.Clone(values.typos), strings.Repeat("x", maxAnnotation+1)) {
			t.Run(fmt.Sprintf("%s=%.30s", key, typo), func(t *testing.T) {
				request, _ := frontendsAfter(svc, annotate(key, typo))
				if request.Err() == nil && len(request.Notices) == 0 {
					t.Error("the typo is not reported")
				}
				if addr := request.Addresses[corev1.IPv4Protocol]; addr.IsValid() && addr.String() != heldAddress {
					t.Errorf("the Service moves to %s", addr)
				}
				for name, edit := range editsBeside(svc, key) {
					_, want := frontendsAfter(svc, edit)
					_, got := frontendsAfter(svc, annotate(key, typo), edit)
					if !reflect.DeepEqual(want, got) {
						t.Fatalf("%s (-without the typo +with it):\n%s", name, cmp.Diff(want, got))
					}
				}
			})
		}
	}
}

func TestAnOverriddenAnnotationFreezesNothing(t *testing.T) {
	for _, key := range foreignKeys {
		own := ownKeyFor(key)
		svc, edit := serviceUsing(own), annotate(own, valuesOfAnnotations[own].second)
		wantRequest, want := frontendsAfter(svc, edit)
		request, got := frontendsAfter(svc, annotate(key, strings.Repeat("x", maxAnnotation+1)), edit)
		if diff := cmp.Diff(want, got); diff != "" || request.Pool != wantRequest.Pool || request.KeepsAddresses() {
			t.Errorf("%s: pool %q, frontends (-without the annotation +with it):\n%s", key, request.Pool, diff)
		}
	}
}

func TestANewAddressWaitsForATypoInCiliumsList(t *testing.T) {
	svc := service(annotate(ciliumAddresses, "192.0.2.1,2001:db8::x"), dualStack(corev1.IPFamilyPolicyPreferDualStack))
	if request, err := (Rules{Foreign: true}).Request(svc); err == nil || len(request.ServedFamilies()) > 0 {
		t.Errorf("the Service gets addresses for %v, with the error %v", request.ServedFamilies(), err)
	}
}

// mappedState has a ConfigMap line, as the Service's name and the method, and the two annotations that interact with it.
type mappedState [4]string

var (
	mappedValues = [4][]string{{"default/web"}, {"", ":NAT", ":DR", ":TUN", ":PROXY"}, {"", "Direct", "Transparent"}, {"", "none", "v1", "v2:80"}}
	mappedTypos  = [4][]string{{"web", "Default/web", "default/web_"}, {":NATT"}, {"NAT"}, {"v3"}}
)

func (s mappedState) with(part int, value string) mappedState {
	s[part] = value
	return s
}

// mappedFrontends stores each state in a VIP, as the controller does, and returns the last frontends.
func mappedFrontends(states ...mappedState) []v1alpha1.Frontend {
	vip := &v1alpha1.VIP{Name: heldAddress}
	for _, s := range append(states, states[len(states)-1]) {
		svc := serviceUsing(AnnotationScheduler)
		svc.Annotations = map[string]string{AnnotationForwarding: s[2], AnnotationProxyProtocol: s[3]}
		mappings, _ := FromConfigMap(map[string]string{heldAddress: s[0] + s[1]})
		mappings[0].AddStoredTargets(vip, "system/vips")
		request, lines := mappings[0].Targets[0].Request(svc, corev1.IPv4Protocol, "system/vips"), Lines{}
		request.ReadStored(vip)
		lines.Add(request)
		lines.Record(vip, "system/vips")
		vip.Spec.Frontends = request.Frontends(corev1.IPv4Protocol)
	}
	return vip.Spec.Frontends
}

func TestAnInvalidPartOfALineKeepsExactlyWhatItProduced(t *testing.T) {
	states := []mappedState{{}}
	for part, values := range mappedValues {
		var all []mappedState
		for _, state := range states {
			for _, value := range values {
				all = append(all, state.with(part, value))
			}
		}
		states = all
	}
	for _, state := range states {
		for invalid, typos := range mappedTypos {
			for _, typo := range typos {
				checkEditsOfLine(t, state, invalid, typo)
			}
		}
	}
}

func checkEditsOfLine(t *testing.T, state mappedState, invalid int, typo string) {
	t.Helper()
	for edited, values := range mappedValues {
		if edited == invalid || edited <= 1 && invalid <= 1 {
			continue // the line is one value
		}
		for _, value := range values {
			broken := state.with(invalid, typo)
			want, got := mappedFrontends(state.with(edited, value)), mappedFrontends(state, broken, broken.with(edited, value))
			if !reflect.DeepEqual(want, got) {
				t.Fatalf("%q, then %q, then %q (-without the typo +with it):\n%s", state, typo, value, cmp.Diff(want, got))
			}
		}
	}
}
