package convert

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// advertisement is a rule of the source load balancer that allows some nodes to announce some Services, over Layer 2 or
// BGP. The rules add up: an announcement is allowed if at least one advertisement allows it. If the list nodes,
// services or interfaces is empty, the advertisement allows all nodes, Services or interfaces.
type advertisement struct {
	nodes       []metav1.LabelSelector
	services    selectorList
	interfaces  []string
	communities []v1alpha1.Community
	aggregate   v1alpha1.Aggregate
	// nodeField, serviceField and interfaceField are the input fields for nodes, services and interfaces. Notes refer
	// to them.
	nodeField, serviceField, interfaceField *node
	// limits are all input fields that restrict the advertisement, such as its selectors. The function
	// allLimitsConverted checks that they were converted completely, because the result would otherwise allow too much.
	limits []*node
	// used is true if the advertisement applies to at least one pool.
	used bool
}

func (a *advertisement) object() *object { return a.serviceField.object() }

// includes reports whether a allows everything that other allows.
func (a *advertisement) includes(other *advertisement) bool {
	if len(a.interfaces) > 0 && (len(other.interfaces) == 0 || !subset(other.interfaces, a.interfaces)) {
		return false
	}
	return selectorListOf(a.nodes).covers(selectorListOf(other.nodes)) && a.services.covers(other.services) &&
		len(unique(slices.Concat(a.communities, other.communities))) == len(a.communities)
}

// advertisementSet is all layer 2 advertisements of a pool, or all its BGP advertisements.
type advertisementSet struct {
	all []*advertisement
	// services selects the Services of the pool that at least one of the advertisements selects.
	services selectorList
}

// advertisementSetOf returns the advertisements that apply to Services of the pool. It omits an advertisement if
// another one already allows everything that it allows.
func (d *poolDraft) advertisementSetOf(advertisements []*advertisement) (s advertisementSet) {
	var chosen selectorList
	for _, a := range advertisements {
		if _, ok := d.services.intersect(a.services); !ok {
			continue
		}
		a.used = true
		d.limits = append(d.limits, a.limits...)
		chosen = append(chosen, a.services.orEverything()...)
		if !slices.ContainsFunc(s.all, func(b *advertisement) bool { return b.includes(a) }) {
			s.all = append(slices.DeleteFunc(s.all, a.includes), a)
		}
	}
	s.services, _ = d.services.intersect(chosen.merged())
	return s
}

// nodes returns the node selectors of all advertisements, or nil (all nodes) if one of them does not restrict nodes.
func (s advertisementSet) nodes() (nodes []metav1.LabelSelector) {
	for _, a := range s.all {
		if len(a.nodes) == 0 {
			return nil
		}
		nodes = append(nodes, a.nodes...)
	}
	return nodes
}

// applyAdvertisements converts the Layer 2 (onLAN) and BGP advertisements of a pool, and reports whether any of them
// applies to the pool. The source load balancer may announce each Service differently, but Fairlead announces all
// addresses of a pool alike: over Layer 2, over BGP, or over both. So the converted pool gives addresses only to the
// Services that the source load balancer announces over the protocols that the pool uses.
func (d *poolDraft) applyAdvertisements(onLAN, byBGP []*advertisement) bool {
	lan, bgp := d.advertisementSetOf(onLAN), d.advertisementSetOf(byBGP)
	d.routes = slices.DeleteFunc(slices.Clone(byBGP), func(a *advertisement) bool {
		_, applies := d.services.intersect(a.services)
		return !applies
	})
	if len(lan.all) > 0 && len(bgp.all) > 0 {
		lan, bgp = d.alignLANAndBGP(lan, bgp)
	}

	omitsServices := func(set advertisementSet) bool { return len(set.all) > 0 && !set.services.covers(d.services) }
	for _, a := range slices.Concat(lan.all, bgp.all) {
		if !a.services.covers(d.services) && (omitsServices(lan) || omitsServices(bgp)) {
			a.serviceField.note("applies to only some Services, but Fairlead always announces all allocated addresses of a pool",
				"pool "+d.name+" therefore allocates addresses only to the selected Services. Create another pool for the other Services")
		}
	}

	if len(bgp.all) > 0 {
		d.services = bgp.services
		d.spec.Announce = []v1alpha1.Announcement{v1alpha1.AnnounceBGP}
		d.applyBGP(bgp)
	}
	if len(lan.all) > 0 {
		d.services = lan.services
		if len(bgp.all) > 0 {
			d.spec.Announce = []v1alpha1.Announcement{v1alpha1.AnnounceLAN, v1alpha1.AnnounceBGP}
		}
		d.applyLAN(lan)
	}

	return len(lan.all)+len(bgp.all) > 0
}

// alignLANAndBGP handles a pool that has both Layer 2 and BGP advertisements. A VIPPool has the same Services and nodes
// for both protocols, so both sets are returned with only the Services that they have in common. If the sets differ too
// much for that, one of them is returned empty, and a note says so.
func (d *poolDraft) alignLANAndBGP(lan, bgp advertisementSet) (advertisementSet, advertisementSet) {
	o := d.from.object()
	both, possible := lan.services.intersect(bgp.services)
	switch {
	case bgp.all[0].nodeField != nil && !selectorListOf(lan.nodes()).merged().same(selectorListOf(bgp.nodes()).merged()):
		o.noteObject("has BGPAdvertisements and L2Advertisements that select different nodes",
			"the converted pool uses only Layer 2. Create another pool for BGP")
	case possible && lan.services.withoutExceptions().same(bgp.services.withoutExceptions()):
		return advertisementSet{lan.all, both}, advertisementSet{bgp.all, both}
	case bgp.services.covers(lan.services):
		o.noteObject("advertises more Services over BGP than over Layer 2",
			"the converted pool uses only BGP. Create another pool for Layer 2")
		return advertisementSet{}, bgp
	default:
		o.noteObject("advertises different Services over BGP and over Layer 2",
			"the converted pool uses only Layer 2. Create another pool for BGP")
	}
	return lan, advertisementSet{}
}

func (d *poolDraft) applyBGP(s advertisementSet) {
	d.spec.Communities = s.communities()
	if s.differs(func(a *advertisement) any { return a.services }) &&
		s.differs(func(a *advertisement) any { return []any{a.nodes, a.communities} }) {
		d.from.object().noteObject("has advertisements that use different nodes or communities for different Services ("+s.names()+")",
			"all Services of the converted pool use the combined nodes and communities. "+
				"To keep them separate, create one pool for each advertisement")
	}
	d.selectNodes(s.all[0].nodeField, s.nodes())
}

func (d *poolDraft) applyLAN(s advertisementSet) {
	o, first := d.from.object(), s.all[0]
	differences := 0
	for _, part := range []func(*advertisement) any{
		func(a *advertisement) any { return a.nodes },
		func(a *advertisement) any { return sortedSet(a.interfaces) },
		func(a *advertisement) any { return a.services },
	} {
		if s.differs(part) {
			differences++
		}
	}

	if differences > 1 {
		o.noteObject(fmt.Sprintf("has %ss that cannot be merged into one pool, because they use different combinations of nodes, "+
			"interfaces and Services (%s)",
			first.object().Kind, s.names()),
			fmt.Sprintf("the converted pool uses the settings of %s. Create a separate pool for each of the other advertisements",
				first.object().Name))
		s.all = s.all[:1]
		if services, ok := d.services.intersect(first.services); ok {
			d.services = services
		}
	}

	for _, a := range s.all {
		d.spec.Interfaces = unique(append(d.spec.Interfaces, a.interfaces...))
	}
	if len(d.spec.Interfaces) > 1 {
		first.interfaceField.noteValue(strings.Join(d.spec.Interfaces, ","),
			"lists several interfaces, but Fairlead announces a VIP on only one",
			"Fairlead uses the one in the VIP's subnet, or else the first that exists on the node. "+
				"If the nodes have no address in the pool's subnet, keep only the right one in spec.interfaces")
	}

	d.selectNodes(first.nodeField, s.nodes())
}

func (s advertisementSet) differs(part func(*advertisement) any) bool {
	return slices.ContainsFunc(s.all, func(a *advertisement) bool {
		return !reflect.DeepEqual(part(a), part(s.all[0]))
	})
}

func (s advertisementSet) names() string {
	var names []string
	for _, a := range s.all {
		names = append(names, a.object().Name)
	}
	return strings.Join(unique(names), ", ")
}

// selectNodes limits the pool to the nodes that match one of the selectors.
func (d *poolDraft) selectNodes(field *node, selectors []metav1.LabelSelector) {
	var exact bool
	d.spec.NodeSelector, exact = anyOf(selectors)
	if !exact {
		field.noteValue("", "cannot be combined into a single node selector for pool "+d.name,
			"only the first selector is converted. Add a common label to all the intended nodes, and select that label in spec.nodeSelector")
	}
}

// noteUnusedAdvertisements adds a note for each advertisement that does not apply to any pool.
func noteUnusedAdvertisements(all ...*advertisement) {
	for _, a := range all {
		if !a.used {
			o := a.object()
			o.collector.add(Note{o.String(), a.serviceField.parent.path(), "", "does not match any pool in the input",
				"add the referenced pools to the input, and convert again"})
		}
	}
}

// communitiesOf parses BGP communities, and resolves community names through named. A value that is neither a valid
// community nor a known name is omitted, with a note.
func communitiesOf(named map[string]string, fields ...*node) (out []v1alpha1.Community) {
	for _, field := range fields {
		value, isName := named[field.text()]
		if !isName {
			value = field.value
		}
		if number, err := strconv.ParseUint(value, 10, 32); err == nil {
			value = fmt.Sprintf("%d:%d", number>>16, number&0xffff)
		}

		value = strings.TrimPrefix(value, "large:")
		numbers := strings.Split(value, ":")
		bits := 0
		switch len(numbers) {
		case 2:
			bits = 16
		case 3: // a large community
			bits = 32
		}

		if bits == 0 || slices.ContainsFunc(numbers, func(text string) bool {
			_, err := strconv.ParseUint(text, 10, bits)
			return err != nil
		}) {
			field.note("is not a valid BGP community or the name of a Community in the input",
				"the community is not converted. Use a value such as 64512:100, or add the Community to the input")
			continue
		}
		out = append(out, v1alpha1.Community(value))
	}
	return unique(out)
}
