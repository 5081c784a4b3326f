package controller

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// choices lists the values of each setting of an object. The first is the initial one, and those that begin with ! are
// invalid.
type choices map[string][]string

// tooLong stands for an annotation that is too long.
const tooLong = "!long"

// In serviceChoices, a key with a slash is an annotation, and $ is a number that differs between the Services.
var serviceChoices = choices{
	"exists":   {"yes", "no", "yes"},
	"ports":    {"0 1", "0", "1", "2", "0 1 2", "0 3"}, // indexes of ports; all Services have the same port 3
	"families": {"IPv4", "IPv4 IPv6"},
	"policy":   {"", "Local"},
	"ranges":   {"", "10.1.0.0/16", "10.1.1.0/24", "10.1.0.0/16 10.3.0.0/16", "10.1.0.0/16 fd00:1::/48", "!10.1.0.0/33"},

	viprequest.AnnotationScheduler:       {"", "rr", "mh", "!round-robin"},
	viprequest.AnnotationForwarding:      {"", "Masquerade", "Transparent", "Direct", "ServiceProxy", "!NAT"},
	viprequest.AnnotationBackend:         {"", "Pods", "NodePort", "Nodes", "!Pod"},
	viprequest.AnnotationHealthCheck:     {"", "{type: TCP}", "{type: HTTP, path: /x}", "!{typ: HTTP}", "!{type: http}"},
	viprequest.AnnotationProxyProtocol:   {"", "v2", "none", "!v3"},
	viprequest.AnnotationPortRanges:      {"", "$00-$99/UDP", "$20-$50/UDP", "!20-10"},
	viprequest.AnnotationEgress:          {"", "true", "198.18.0.0/16", "!yes"},
	viprequest.AnnotationShareKey:        {"", "one", tooLong},
	viprequest.AnnotationShareNamespaces: {"", "", "*", tooLong},
	viprequest.AnnotationAddresses:       {"", "192.0.2.$", "!192.0.2.x"},
	viprequest.AnnotationPool:            {"", "lan", "public", tooLong},

	"lbipam.cilium.io/ips":               {"", "192.0.2.$", "!192.0.2.x", "!192.0.2.x,192.0.2.$"},
	"kube-vip.io/egress":                 {"", "true", "!ture"},
	"kube-vip.io/egress-denied-networks": {"", "128.0.0.0/1", "!128.0.0.0/100"},
}

var poolChoices = choices{
	"exists":            {"yes", "yes", "yes", "no"},
	"addresses":         {"[192.0.2.0/26, '2001:db8::/64']", "[192.0.2.8-192.0.2.63, '2001:db8::/64']", "![192.0.2.1/26, '2001:db8::/64']"},
	"exclude":           {"", "[192.0.2.0]", "![192.0.2.9-192.0.2.8]"},
	"reclaim":           {"", "Reassign"},
	"namespaces":        {"", "[default]", "[shop]"},
	"nodeSelector":      {"", "{matchLabels: {a: b}}", "!{matchExpressions: [{key: a, operator: in, values: [b]}]}"},
	"announce":          {"", "[BGP]"},
	"scheduler":         {"", "lc"},
	"forwarding":        {"", "Masquerade", "Transparent", "ServiceProxy"},
	"proxyProtocol":     {"", "v1"},
	"internalTraffic":   {"", "ServiceProxy"},
	"allowEgress":       {"true", ""},
	"allowServiceProxy": {"true", ""},
	"serviceBackends":   {"[Pods, NodePort, Nodes]", "", "[Pods]"},
	"maxPorts":          {"", "2"},
	"maxSourceRanges":   {"", "1"},
	"healthCheck":       {"", "{type: TCP}", "{type: TCP, quorum: 2, whenAllFail: Closed}"},
	"backends": {"", "{kind: NodePort}", "{kind: Nodes}", "{kind: Nodes, port: 8443}", "{kind: Static, addresses: [203.0.113.1]}",
		"!{kind: NodePort, nodeSelector: {matchExpressions: [{key: a, operator: in, values: [b]}]}}"},
}

const mappedKey = "192.0.2.40"

// editedObjects has the Services a and b of type LoadBalancer, the pool "lan", and a ConfigMap line for the Service m.
var editedObjects = map[string]choices{
	"a": serviceChoices, "b": serviceChoices, "m": serviceChoices, "pool": poolChoices,
	"line": {mappedKey: {
		"default/m", "default/m:DR", "default/m:NAT", "default/m:PROXY", "default/m,default/a", "# nothing", "!default/m:NATT", "!m",
	}},
}

type setting struct{ object, key string }

type randomEdit struct {
	setting
	value string
}

func (e randomEdit) String() string { return fmt.Sprintf("%s.%s=%s", e.object, e.key, e.value) }

func isTypo(value string) bool { return strings.HasPrefix(value, "!") }

// drawEdits returns valid edits, then a typo, and then edits of both kinds.
func drawEdits(seed uint64) (edits []randomEdit) {
	const validEdits, allEdits = 9, 24
	random := rand.New(rand.NewPCG(seed, 17))
	objects := [][]string{{"a", "a", "pool"}, {"m", "m", "m", "line", "pool", "pool"}, {"a", "a", "b", "m", "line", "pool", "pool"}}[seed%3]
	for wantsTypo := false; len(edits) < allEdits; {
		object := objects[random.IntN(len(objects))]
		keys := slices.Sorted(maps.Keys(editedObjects[object]))
		key := keys[random.IntN(len(keys))]
		values := slices.DeleteFunc(slices.Clone(editedObjects[object][key]), func(value string) bool { return isTypo(value) != wantsTypo })
		if len(values) > 0 {
			edits = append(edits, randomEdit{setting{object, key}, values[random.IntN(len(values))]})
			wantsTypo = len(edits) == validEdits || len(edits) > validEdits && random.IntN(6) == 0
		}
	}
	return edits
}

// editedValues holds the current value of each setting that was edited.
type editedValues map[setting]string

func (v editedValues) of(object, key string) string {
	value, edited := v[setting{object, key}]
	if !edited {
		value = editedObjects[object][key][0]
	}
	if value == tooLong {
		return strings.Repeat("x", 5000)
	}
	return strings.TrimPrefix(value, "!")
}

func (v editedValues) isValid(object, key string) bool { return !isTypo(v[setting{object, key}]) }

func (v editedValues) service(name string) *corev1.Service {
	number := int32(strings.Index("abm", name))
	svc := service(name, v.of(name, "families"), withSourceRanges(strings.Fields(v.of(name, "ranges"))...))
	svc.Spec.Ports, svc.Spec.Selector = nil, map[string]string{"app": name}
	for index := range strings.FieldsSeq(v.of(name, "ports")) {
		port := []int32{80 + number, 443 + number, 8080 + number, 9000}[index[0]-'0']
		svc.Spec.Ports = append(svc.Spec.Ports, corev1.ServicePort{Name: "p" + index, Port: port, Protocol: corev1.ProtocolTCP, NodePort: 20000 + port})
	}
	svc.Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicy(v.of(name, "policy"))
	for key := range serviceChoices {
		if value := v.of(name, key); value != "" && strings.Contains(key, "/") {
			svc.Annotations[key] = strings.ReplaceAll(value, "$", fmt.Sprint(20+number))
		}
	}
	if name == "m" {
		svc.Spec.Type = corev1.ServiceTypeNodePort
	}
	return svc
}

// store writes one object, as kubectl apply or delete does.
func (w *world) store(v editedValues, object string) {
	switch object {
	case "line":
		w.setConfigMap(mappedKey, v.of("line", mappedKey))
	case "pool":
		w.storePool(v)
	default:
		w.storeService(v, object)
	}
}

func (w *world) storePool(v editedValues) {
	var text strings.Builder
	for key := range poolChoices {
		if value := v.of("pool", key); value != "" && key != "exists" {
			fmt.Fprintf(&text, "%s: %s\n", key, value)
		}
	}
	want := v1alpha1.VIPPoolSpec{Priority: 1}
	if err := yaml.UnmarshalStrict([]byte(text.String()), &want); err != nil {
		w.Fatal(err)
	}
	replace := func(spec *v1alpha1.VIPPoolSpec) { *spec = want }
	_, err := w.fairlead.FairleadV1alpha1().VIPPools().Get(w.ctx, "lan", metav1.GetOptions{})
	switch exists, wanted := err == nil, v.of("pool", "exists") == "yes"; {
	case exists && wanted:
		w.editPool("lan", replace)
	case exists:
		w.deletePool("lan")
	case wanted:
		w.createPoolWith("lan", replace)
	}
}

func (w *world) storeService(v editedValues, name string) {
	want := v.service(name)
	_, err := w.core.CoreV1().Services("default").Get(w.ctx, name, metav1.GetOptions{})
	switch exists, wanted := err == nil, v.of(name, "exists") == "yes"; {
	case exists && wanted:
		w.edit(name, func(svc *corev1.Service) {
			if allocated := svc.Annotations[viprequest.AnnotationAllocated]; allocated != "" {
				want.Annotations[viprequest.AnnotationAllocated] = allocated
			}
			svc.Spec, svc.Annotations = want.Spec, want.Annotations
		})
	case exists:
		w.deleteService(name)
	case wanted:
		w.create(want)
	}
}
