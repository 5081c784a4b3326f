package ipvs

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestUnestablishedConnectionsAreReadInBothFamilies(t *testing.T) {
	const prefix = "2001:0db8:0000:0000:0000:0000:0000:"
	const table = `Pro FromIP   FPrt ToIP     TPrt DestIP   DPrt State       Expires PEName PEData
TCP 0A580002 9C40 0A576401 0050 0AF40202 1F90 SYN_RECV         58
TCP 0A580003 9C40 0A576401 0050 0AF40202 1F90 ESTABLISHED     899
TCP ` + prefix + `0001 9C40 ` + prefix + `0002 01BB ` + prefix + `0003 1F90 CLOSE 9
TCP 0A580004 9C40 0A576401 0050 0AF40202 1F90 CLOSE` // CLOSE_WAIT, truncated by the read limit
	connections, err := parseUnestablished(strings.NewReader(table))
	got := model.Map(connections, func(c Connection) string { return fmt.Sprint(c.Client, c.To.Addr, c.To.Port, c.Backend) })
	want := []string{"10.88.0.2:40000 10.87.100.1 80 10.244.2.2", "[2001:db8::1]:40000 2001:db8::2 443 2001:db8::3"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q and error %v, want %q", got, err, want)
	}
}
