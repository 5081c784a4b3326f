package move

import (
	"testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

func TestAMoveSaysWhetherConnectionsMayBreak(t *testing.T) {
	for _, test := range []struct {
		frontend v1alpha1.Frontend
		warns    bool
	}{
		{v1alpha1.Frontend{}, true},
		{v1alpha1.Frontend{Forwarding: v1alpha1.ForwardTransparent}, false},
		{v1alpha1.Frontend{Forwarding: v1alpha1.ForwardTransparent, ExternalTrafficPolicy: "Local"}, true},
	} {
		vip := &v1alpha1.VIP{Spec: v1alpha1.VIPSpec{Frontends: []v1alpha1.Frontend{test.frontend}}}
		if got := Caveat(vip); (got != "") != test.warns {
			t.Errorf("with %+v the line ends with %q", test.frontend, got)
		}
	}
}
