package ipam

import (
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

func TestOverlappingPoolsAreOrderedByAgeThenName(t *testing.T) {
	made := metav1.NewTime(time.Unix(1e9, 0))
	object := func(name string, at metav1.Time, addresses ...v1alpha1.AddressRange) *v1alpha1.VIPPool {
		return &v1alpha1.VIPPool{Name: name, CreationTimestamp: at, Spec: v1alpha1.VIPPoolSpec{Addresses: addresses}}
	}
	states := resolvePools([]*v1alpha1.VIPPool{
		object("c", made, "192.0.2.0/30"),
		object("b", made, "192.0.2.3-192.0.2.8"),
		object("a", metav1.NewTime(made.Add(time.Second)), "192.0.2.8-192.0.2.9"), // overlaps only pool b, which is older
		object("d", metav1.NewTime(made.Add(-time.Second)), "198.51.100.0/30"),
	})
	var got []string
	for _, s := range states {
		got = append(got, s.name()+"="+s.notReadyReason)
	}
	if want := "a=Overlap b= c=Overlap d="; strings.Join(got, " ") != want {
		t.Errorf("%v, want %s", got, want)
	}
}
