package controller

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// A tenant must not be able to keep the controller busy with one annotation.
func TestOneChangeCausesFewWritesForWaitingServices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.pool("a", 0, "192.0.2.0/29")
		w.start()
		w.create(service("holder", "IPv4", annotated(viprequest.AnnotationShareKey, "k"), port(81), wantsAddress("192.0.2.5")))
		w.wantIngress("holder", "192.0.2.5")
		for i := range 60 {
			w.create(service(fmt.Sprint("waits", i), "IPv4", annotated(viprequest.AnnotationShareKey, "other"), wantsAddress("192.0.2.5")))
		}
		w.wantCondition("waits59", "False", `shares the address with the key "k"`)
		w.quiet()
		w.edit("holder", annotated(viprequest.AnnotationShareKey, "changed"))
		w.wantCondition("waits0", `shares the address with the key "changed"`)
		if writes := w.quiet(); len(writes) > 20 {
			t.Errorf("one annotation caused %d writes: %s", len(writes), strings.Join(writes, ", "))
		}
		w.edit("holder", annotated(viprequest.AnnotationShareKey, "other")) // now one of them fits
		w.eventually("users of the address", func() string {
			if got := w.allocated(); got != "192.0.2.5=waits0+holder" {
				return fmt.Sprintf("%q", got)
			}
			return ""
		})
	})
}
