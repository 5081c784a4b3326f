package tunnelprobe

import "testing"

func TestAllFragmentsButTheLastAnnounceMore(t *testing.T) {
	all := splitIntoFragments(make([]byte, ipv6Header+2*fragmentData+1), 1)
	for i, fragment := range all {
		if more := fragment[ipv6Header+3]&1 == 1; more != (i < 2) || len(all) != 3 {
			t.Errorf("fragment %d of %d announces more: %v", i+1, len(all), more)
		}
	}
}
