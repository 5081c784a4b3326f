package election

import (
	"net/netip"
	"reflect"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

// A new speaker must not take the tunnels from its node before it has tried them.
func TestAHeartbeatKeepsTheTunnelsOfAnUntriedFamily(t *testing.T) {
	end4, end6 := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")
	before := Info{
		Ends: []netip.Addr{end4, end6}, Closures: model.Closures{{IPv6: true, Frontends: []string{"port"}, Why: "old"}},
	}
	last := &coordinationv1.Lease{}
	fillHeartbeat(last, Identity{"a", "1"}, before, time.Minute, metav1.NowMicro())
	closed4 := model.Closure{Why: "new"}
	for name, test := range map[string]struct{ set, want Info }{
		"both untried": {Info{Untried4: true, Untried6: true}, before},
		"IPv4 fails": {
			Info{Untried6: true, Closures: model.Closures{closed4}},
			Info{Ends: []netip.Addr{end6}, Closures: model.Closures{closed4, before.Closures[0]}},
		},
		"no VIP needs tunnels": {},
	} {
		s := NewState("a", DefaultTiming(), Hold, time.Now, klog.Logger{})
		s.SetInfo(test.set)
		written, err := ReadHeartbeat("a", s.writeHeartbeat(second, last, nil).Lease)
		if got := written.Info; err != nil || !reflect.DeepEqual(got.Ends, test.want.Ends) ||
			!reflect.DeepEqual(got.Closures, test.want.Closures) {
			t.Errorf("%s: ends %v, closures %v, error %v", name, got.Ends, got.Closures, err)
		}
	}
}
