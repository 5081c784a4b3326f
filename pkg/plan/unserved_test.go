package plan

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

func TestUnservedNamesServicesAndPorts(t *testing.T) {
	frontend := func(service string, port int32) v1alpha1.Frontend {
		ref := v1alpha1.ServiceReference{Namespace: "shop", Name: service}
		return v1alpha1.Frontend{Port: port, Protocol: corev1.ProtocolTCP, Service: ref}
	}
	frontends := []v1alpha1.Frontend{frontend("web", 80), frontend("web", 443), frontend("mail", 25)}
	for _, tc := range []struct {
		name   string
		served []bool
		want   string
	}{
		{"no name if all frontends have backends", []bool{true, true, true}, ""},
		{"a Service without backends is named", []bool{false, false, true}, "shop/web"},
		{"a port without backends is named", []bool{true, false, true}, "shop/web 443/TCP"},
		{"all Services without backends are named", []bool{false, false, false},
			"shop/mail,shop/web"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got := describeUnservedPorts(frontends, tc.served); got != tc.want {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}
