package kube

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/seeds"
)

func names[T metav1.Object](all []T) (out []string) {
	for _, object := range all {
		out = append(out, object.GetName()+" "+object.GetResourceVersion())
	}
	return out
}

// The list must always contain the current objects, sorted by name. An earlier result must not
// change.
func TestListsStaySortedThroughRandomHistories(t *testing.T) {
	for seed := range seeds.Each(t, 50) {
		random := rand.New(rand.NewPCG(seed, 1))
		var lists sortedList[*corev1.Node]
		exists := map[string]string{}
		for step := range 100 {
			before := lists.list()
			was := names(before)
			for range random.IntN(4) {
				name, version := fmt.Sprintf("n%d", random.IntN(9)), fmt.Sprint(step)
				if random.IntN(3) == 0 {
					delete(exists, name)
					lists.put(name, nil)
					continue
				}
				exists[name] = version
				lists.put(name,
					&corev1.Node{
						Name: name, ResourceVersion: version,
					})
			}
			var want []string
			for name, version := range exists {
				want = append(want, name+" "+version)
			}
			slices.Sort(want)
			if got := names(lists.list()); !slices.Equal(got, want) {
				t.Fatalf("history %d, step %d: list is %q, want %q", seed, step, got, want)
			}
			if now := names(before); !slices.Equal(now, was) {
				t.Fatalf("history %d, step %d: a returned list changed from %q to %q",
					seed, step, was, now)
			}
		}
	}
}

func TestUnchangedListIsReused(t *testing.T) {
	var nodes sortedList[*corev1.Node]
	nodes.put("n1", node())
	if first, second := nodes.list(), nodes.list(); &first[0] != &second[0] {
		t.Error("an unchanged list was copied")
	}
	if nodes.get("n1") == nil || nodes.get("n2") != nil {
		t.Error("get must find an existing object and no missing one")
	}
}

func endpointSlice(name, service string) *discoveryv1.EndpointSlice {
	return &discoveryv1.EndpointSlice{
		Namespace: "default", Name: name,
		Labels: map[string]string{discoveryv1.LabelServiceName: service},
	}
}

func TestEndpointSlicesAreListedByService(t *testing.T) {
	var w Cluster
	listed := func(service string) string {
		return fmt.Sprint(names(w.EndpointSlices(types.NamespacedName{
			Namespace: "default", Name: service,
		})))
	}
	first := endpointSlice("web-1", "web")
	w.updateSlice(nil, endpointSlice("web-2", "web"), false)
	w.updateSlice(nil, first, false)
	if got := listed("web"); got != "[web-1  web-2 ]" {
		t.Errorf("list is %s, want both slices in order", got)
	}
	moved := endpointSlice("web-1", "other")
	w.updateSlice(first, moved, false)
	if web, other := listed("web"), listed("other"); web != "[web-2 ]" || other != "[web-1 ]" {
		t.Errorf("after a slice moved to another Service the lists are %s and %s", web, other)
	}
	w.updateSlice(moved, nil, false)
	if got := listed("other"); got != "[]" {
		t.Errorf("list is %s after the slice was deleted", got)
	}
}

func TestReservationsAndDeletedVIPsAreNotListed(t *testing.T) {
	var w Cluster
	now := metav1.Now()
	there, leaving := &v1alpha1.VIP{}, &v1alpha1.VIP{}
	there.Name, leaving.Name, leaving.DeletionTimestamp = "10.87.2.10", "10.87.2.11", &now
	w.updateVIP(nil, there, false)
	w.updateVIP(nil, leaving, false)
	reservation := &v1alpha1.VIP{}
	reservation.Name = "no-address"
	w.updateVIP(nil, reservation, false)
	if got := fmt.Sprint(names(w.VIPs())); got != "[10.87.2.10 ]" {
		t.Errorf("list is %s", got)
	}
	there = there.DeepCopy()
	there.DeletionTimestamp = &now
	w.updateVIP(nil, there, false)
	if len(w.VIPs()) != 0 || w.VIP("10.87.2.10") != nil {
		t.Error("a VIP that is being deleted is still listed")
	}
}
