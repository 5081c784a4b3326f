package ipam

import (
	"cmp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// Kind is a kind of requester.
type Kind string

// The kinds of requesters. Messages show these words.
const (
	KindService Kind = "Service"
	// KindConfigMap is a ConfigMap whose entries map addresses to Services.
	KindConfigMap Kind = "ConfigMap"
	// KindReservation is a VIP object that a person created to keep an address.
	KindReservation Kind = "reservation"
)

// Requester identifies an object that requests an address: a Service, a ConfigMap or a reservation.
type Requester struct {
	Kind Kind
	types.NamespacedName
}

// Service is the requester of a Service.
func Service(key types.NamespacedName) Requester { return Requester{KindService, key} }

// ConfigMap is the requester of a ConfigMap.
func ConfigMap(key types.NamespacedName) Requester { return Requester{KindConfigMap, key} }

// Reservation is the requester of a VIP object that a person created.
func Reservation(name string) Requester {
	return Requester{KindReservation, types.NamespacedName{Name: name}}
}

// RequesterOfFrontend names the object that put a frontend on a VIP.
func RequesterOfFrontend(f v1alpha1.Frontend) Requester {
	if f.ConfigMap != "" {
		namespace, name, _ := strings.Cut(f.ConfigMap, "/")
		return ConfigMap(types.NamespacedName{Namespace: namespace, Name: name})
	}
	return Service(types.NamespacedName{Namespace: f.Service.Namespace, Name: f.Service.Name})
}

// RequesterOfOwner names the object that an owner entry of a VIP is about.
func RequesterOfOwner(o v1alpha1.Owner) Requester {
	if o.Kind == v1alpha1.OwnerVIP {
		return Reservation(o.Name)
	}
	return ConfigMap(types.NamespacedName{Namespace: o.Namespace, Name: o.Name})
}

// RequestersOf lists the requesters of a VIP: first the Services that requested it themselves, then the ConfigMaps and
// reservations in spec.owners. Services that a ConfigMap maps to the VIP are not listed.
func RequestersOf(vip *v1alpha1.VIP) []Requester {
	var requesters []Requester
	add := func(r Requester) {
		if !slices.Contains(requesters, r) {
			requesters = append(requesters, r)
		}
	}
	for _, f := range vip.Spec.Frontends {
		if r := RequesterOfFrontend(f); r.Kind == KindService {
			add(r)
		}
	}
	for _, o := range vip.Spec.Owners {
		add(RequesterOfOwner(o))
	}
	return requesters
}

// String returns the kind and the name, for messages.
func (r Requester) String() string {
	if r.Namespace == "" {
		return string(r.Kind) + " " + r.Name
	}
	return string(r.Kind) + " " + r.NamespacedName.String()
}

func (r Requester) isReservation() bool { return r.Kind == KindReservation }

func (r Requester) compare(other Requester) int {
	return cmp.Or(cmp.Compare(r.Namespace, other.Namespace), cmp.Compare(r.Name, other.Name),
		cmp.Compare(r.Kind, other.Kind))
}

// describeUsers names the requesters that use a VIP.
func describeUsers(vip *v1alpha1.VIP) string {
	var names []string
	for _, r := range RequestersOf(vip) {
		names = append(names, r.String())
	}
	if len(names) == 0 {
		return "VIP object " + vip.Name
	}
	return strings.Join(names, ", ")
}
