package controller

import (
	"testing"
	"testing/synctest"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

func TestEgressToTheOtherFamilyIsNamedAndEndsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPoolWith("a", func(spec *v1alpha1.VIPPoolSpec) { spec.AllowEgress = true }, "192.0.2.0/29")
		w.start()
		slip := annotated(viprequest.AnnotationEgress, "2001:db8::/64")
		w.create(service("web", "IPv4", slip))
		w.wantCondition("web", "True NotAsWished", "destination 2001:db8::/64 is ignored")
		w.edit("web", annotated(viprequest.AnnotationEgress, "true"))
		w.wantCondition("web", "True Allocated")
		w.edit("web", slip)
		w.wantCondition("web", "False", "2001:db8::/64 is ignored")
		if w.vips()[0].Spec.Frontends[0].Egress == nil {
			t.Error("Service has lost its egress")
		}
	})
}
