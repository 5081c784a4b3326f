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

// advertisement allows some nodes to announce some Services, on the LAN or by BGP. A node may do
// everything that at least one advertisement allows. An empty list means no restriction.
type advertisement struct {
	nodes       []metav1.LabelSelector
	services    selectorList
	interfaces  []string
	communities []v1alpha1.Community
	aggregate   v1alpha1.Aggregate
	// nodeField, serviceField and interfaceField are the fields of the source.
	nodeField, serviceField, interfaceField *node
	// limits are all fields that restrict the advertisement.
	limits []*node
	// used says that the advertisement applies to a pool.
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
	// services are the Services of the pool that one of the advertisements chooses.
	services selectorList
}

// advertisementSetOf returns the advertisements that apply to Services of the pool, without those that others include.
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

// nodes returns the nodes of all advertisements.
func (s advertisementSet) nodes() (nodes []metav1.LabelSelector) {
	for _, a := range s.all {
		if len(a.nodes) == 0 {
			return nil
		}
		nodes = append(nodes, a.nodes...)
	}
	return nodes
}

// applyAdvertisements converts the advertisements of a pool, and reports whether it has one. Fairlead announces all
// addresses of a pool alike, on the LAN, by BGP or both. So the pool gives addresses only to the Services
// that the source allows to be announced like that.
func (d *poolDraft) applyAdvertisements(onLAN, byBGP []*advertisement) bool {
	lan, bgp := d.advertisementSetOf(onLAN), d.advertisementSetOf(byBGP)
	d.routes = slices.DeleteFunc(slices.Clone(byBGP), func(a *advertisement) bool {
		_, applies := d.services.intersect(a.services)
		return !applies
	})
	if len(lan.all) > 0 && len(bgp.all) > 0 {
		lan, bgp = d.alignLANAndBGP(lan, bgp)
	}
	for _, a := range slices.Concat(lan.all, bgp.all) {
		if !a.services.covers(d.services) && (len(lan.all) > 0 && !lan.services.covers(d.services) ||
			len(bgp.all) > 0 && !bgp.services.covers(d.services)) {
			a.serviceField.note("chooses among the Services, and Fairlead announces all addresses of a pool",
				"pool "+d.name+" gives no address to other Services; create another pool for them")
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

// alignLANAndBGP makes the layer 2 and the BGP advertisements agree on Services and nodes, or drops one of the two
// sets.
func (d *poolDraft) alignLANAndBGP(lan, bgp advertisementSet) (advertisementSet, advertisementSet) {
	o := d.from.object()
	both, possible := lan.services.intersect(bgp.services)
	switch {
	case bgp.all[0].nodeField != nil && !selectorListOf(lan.nodes()).merged().same(selectorListOf(bgp.nodes()).merged()):
		o.noteObject("has BGPAdvertisements and L2Advertisements for different nodes",
			"the pool is announced on the LAN alone; create another pool for BGP")
	case possible && lan.services.withoutExceptions().same(bgp.services.withoutExceptions()):
		return advertisementSet{lan.all, both}, advertisementSet{bgp.all, both}
	case bgp.services.covers(lan.services):
		o.noteObject("has only some Services on the LAN, and more by BGP",
			"the pool is announced by BGP alone; create another pool for the LAN")
		return advertisementSet{}, bgp
	default:
		o.noteObject("has other Services by BGP than on the LAN",
			"the pool is announced on the LAN alone; create another pool for BGP")
	}
	return lan, advertisementSet{}
}

func (d *poolDraft) applyBGP(s advertisementSet) {
	d.spec.Communities = s.communities()
	if s.differs(func(a *advertisement) any { return a.services }) &&
		s.differs(func(a *advertisement) any { return []any{a.nodes, a.communities} }) {
		d.from.object().noteObject("has advertisements whose Services differ in nodes or communities ("+s.names()+")",
			"all Services of the pool get the nodes and communities of all; create a pool for each")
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
		o.noteObject(fmt.Sprintf("has %ss that differ in two of nodes, interfaces and Services (%s)",
			first.object().Kind, s.names()),
			fmt.Sprintf("the pool uses the settings of %s; create a pool for each of the others",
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
			"are several interfaces, and all of them answer",
			"Fairlead uses the first one that exists on the node; list the best interface first")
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
		field.noteValue("", "cannot be combined into one selector for pool "+d.name,
			"the pool uses the first selector; give all these nodes a common label and select it "+
				"in spec.nodeSelector")
	}
}

// noteUnusedAdvertisements reports the advertisements without a pool.
func noteUnusedAdvertisements(all ...*advertisement) {
	for _, a := range all {
		if !a.used {
			o := a.object()
			o.collector.add(Note{o.String(), a.serviceField.parent.path(), "", "applies to no pool of the input",
				"convert it together with its pools"})
		}
	}
}

// communitiesOf reads communities, and replaces their names by numbers. A community that is neither gets
// a note.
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
			field.note("is not a community, and the input has no Community with this name",
				"the community is left out; write two numbers up to 65535, or add the Community")
			continue
		}
		out = append(out, v1alpha1.Community(value))
	}
	return unique(out)
}
