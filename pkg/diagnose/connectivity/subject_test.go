package connectivity

import (
	"fmt"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestASubjectMayNameAPort(t *testing.T) {
	vip := vipWith(frontend("dns", 53, "TCP"), frontend("dns", 53, "UDP"), frontend("rtp", 100, "UDP"))
	vip.Spec.Frontends[2].EndPort = 200
	for subject, want := range map[string]string{
		"shop/dns":             "shop/dns [53/TCP 53/UDP 100/UDP] <nil>",
		"2001:db8::53":         "2001:db8::53 [53/TCP 53/UDP 100/UDP] <nil>",
		"192.0.2.10:53":        "192.0.2.10 [53/TCP 53/UDP] <nil>",
		"[2001:db8::1]:53/udp": "2001:db8::1 [53/UDP] <nil>",
		"192.0.2.10:150":       "192.0.2.10 [100/UDP] <nil>",
		"192.0.2.10:150/TCP":   "192.0.2.10 [] VIP 192.0.2.10 does not have port 150/TCP. Specify one of its ports (53/TCP, 53/UDP, 100-200/UDP)",
	} {
		target := &Target{VIP: vip}
		target.Frontends, _ = Question{}.Frontends(vip)
		rest, filter := CutPort(subject)
		err := filter.Apply(target, nil)
		if got := fmt.Sprintln(rest, model.Map(target.Frontends, portOf), err); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %s, want %s", subject, got, want)
		}
	}
}
