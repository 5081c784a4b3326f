package convert

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/yamlfile"
	"github.com/fairlead/fairlead/pkg/model"
)

// Result contains the converted objects and the notes.
type Result struct {
	// Pools are grouped by load balancer, in the order of the input.
	Pools []v1alpha1.VIPPool
	// Peers are the routers to which the nodes announce VIPs.
	Peers []v1alpha1.BGPPeer
	// Reservations are VIP objects that only reserve an address. They are never named after an address, because VIP
	// objects with such names belong to the controller.
	Reservations []v1alpha1.VIP
	// Map is the ConfigMap that assigns addresses to Services, converted from kube-keepalived-vip. It may be nil.
	Map *corev1.ConfigMap
	// Notes report omissions and changes.
	Notes []Note
	// LacksPools is true if the load balancer announces Services, but the input has no address ranges for them.
	LacksPools bool
	// ProxyPools names the pools whose old load balancer left all balancing to the service proxy.
	ProxyPools []string

	// kubeVIPPools names the pools that come from kube-vip.
	kubeVIPPools []string
}

// Empty reports whether nothing was converted.
func (r Result) Empty() bool {
	return len(r.Pools)+len(r.Peers)+len(r.Reservations) == 0 && r.Map == nil
}

// balancer is a supported load balancer.
type balancer struct {
	// name is the suffix that is appended to the name of a converted object if that name is already in use.
	name string
	owns func(*object) bool
	// convert receives all objects of the load balancer at once, because some objects refer to
	// others.
	convert func(*collector, []*object)
	// usesProxy is true if the load balancer leaves all balancing to the service proxy, such as kube-proxy.
	usesProxy bool
}

var balancers = []balancer{
	{"metallb", ownsMetalLB, convertMetalLB, true},
	{"kube-vip", ownsKubeVIP, convertKubeVIP, true},
	{"cilium", ownsCilium, convertCilium, true},
	{"purelb", ownsPureLB, convertPureLB, true},
	{"inwinstack", ownsInwinSTACK, convertInwinSTACK, false},
	{"keepalived", ownsKeepalived, convertKeepalived, false},
}

// Convert converts the configuration of other load balancers to Fairlead objects. It takes all inputs at once, because
// an object may refer to an object in another input. Invalid input causes an error and an empty Result. A valid setting
// that has no equivalent in Fairlead causes a Note.
func Convert(inputs ...Input) (Result, error) {
	c := &collector{
		reader: yamlfile.Reader{Limit: Limit}, notes: map[Note]bool{},
		poolNames: names{}, reservationNames: names{}, peerNames: names{},
	}

	var objects []*object
	for _, input := range inputs {
		found, err := c.read(input)
		if err != nil {
			return Result{}, err
		}
		objects = append(objects, found...)
	}
	objects = removeDuplicates(objects)

	var spans []resultSpan
	for _, b := range balancers {
		var own []*object
		objects = slices.DeleteFunc(objects, func(o *object) bool {
			if b.owns(o) {
				own = append(own, o)
				return true
			}
			return false
		})

		c.balancer = b.name
		pools, peers := len(c.result.Pools), len(c.result.Peers)
		b.convert(c, own)
		if b.usesProxy {
			c.setInternalTraffic(c.result.Pools[pools:])
		}
		spans = append(spans, resultSpan{
			pools: [2]int{pools, len(c.result.Pools)},
			peers: [2]int{peers, len(c.result.Peers)},
		})

		for _, o := range own {
			o.noteUnusedFields()
		}
	}

	if len(c.invalid) > 0 {
		return Result{}, errors.Join(c.invalid...)
	}

	c.restrictPoolsToOwnRouters(spans)
	c.noteUnknown(objects)
	c.noteOverlaps()
	return c.result, nil
}

// collector holds the result and the shared state of one call of Convert.
type collector struct {
	reader yamlfile.Reader
	result Result
	notes  map[Note]bool
	// balancer is the name of the load balancer whose objects are being converted.
	balancer string
	// poolNames, reservationNames and peerNames hold the object names that are already in use.
	poolNames, reservationNames, peerNames names
	// invalid holds the errors for malformed input objects, such as a field of the wrong type.
	invalid []error
}

// add adds a note, unless an equal one has already been added.
func (c *collector) add(note Note) {
	if !c.notes[note] {
		c.notes[note] = true
		c.result.Notes = append(c.result.Notes, note)
	}
}

// setInternalTraffic lets the service proxy go on handling connections from pods. It skips a pool with an aggregate,
// because the old load balancer announced no host routes for it, so the routers may accept only the aggregate.
func (c *collector) setInternalTraffic(pools []v1alpha1.VIPPool) {
	for i := range pools {
		pool := &pools[i]
		c.result.ProxyPools = append(c.result.ProxyPools, pool.Name)
		if pool.Spec.Aggregate == nil {
			pool.Spec.InternalTraffic = v1alpha1.InternalServiceProxy
			continue
		}
		c.add(Note{
			Object: "VIPPool/" + pool.Name, Field: "spec.internalTraffic",
			Problem: "was not set, because Services with externalTrafficPolicy Local would lose clients if the routers accept only the aggregate",
			Remedy:  "if NetworkPolicies with a podSelector apply to these Services, let the routers accept host routes, and set it to ServiceProxy",
		})
	}
}

// noteUnusedFields adds a note for each field of an object that was not converted, except for metadata and status.
func (o *object) noteUnusedFields() {
	ignoreFieldsOf[metav1.TypeMeta](o.node)
	ignoreFieldsOf[metav1.ObjectMeta](o.peek("metadata"))
	o.peek("status").ignore()
	o.noteUnused()
}

// removeDuplicates removes repeated objects, for example if two files contain the same object.
func removeDuplicates(objects []*object) []*object {
	type key struct{ group, kind, namespace, name string }
	seen := map[key]*object{}
	return slices.DeleteFunc(objects, func(o *object) bool {
		k := key{o.group(), o.Kind, o.Namespace, o.Name}
		first, again := seen[k]
		if !again {
			seen[k] = o
			return false
		}
		if !first.peek("spec").equal(o.peek("spec")) || !first.peek("data").equal(o.peek("data")) {
			o.noteObject("appears twice in the input", "only the first copy is converted. Remove the duplicate")
		}
		return true
	})
}

// noteUnknown adds notes for the objects that no converter handles. An object in the API group of a known load balancer
// gets a note for each field. All other objects get one note per kind.
func (c *collector) noteUnknown(objects []*object) {
	byKind := map[string][]string{}
	for _, o := range objects {
		ofCiliumBGP := o.group() == groupCilium && strings.Contains(o.Kind, "BGP")
		ofBalancer := slices.Contains([]string{groupMetalLB, groupPureLB, groupInwinSTACK}, o.group()) || ofCiliumBGP
		if ofBalancer && o.peek("spec").isSet() {
			o.noteUnusedFields()
			continue
		}
		byKind[o.Kind] = append(byKind[o.Kind], strings.TrimPrefix(o.String(), o.Kind+"/"))
	}
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		const maxNames = 5
		c.add(Note{Problem: fmt.Sprintf("objects of kind %s are not converted (%s)", kind, model.ListFew(byKind[kind], maxNames))})
	}
}

// ofKind returns the objects of a kind in the order of the input.
func ofKind(objects []*object, kind string) []*object {
	return slices.DeleteFunc(slices.Clone(objects), func(o *object) bool { return o.Kind != kind })
}

// sortedByName makes the result independent of the order of the input.
func sortedByName(objects []*object) []*object {
	return slices.SortedStableFunc(slices.Values(objects), func(a, b *object) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Namespace, b.Namespace))
	})
}
