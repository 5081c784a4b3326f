package ipvs

import (
	"strings"
	"testing"
)

func TestOnlyClientsThatSentMoreThanSYNsCountAsAnswered(t *testing.T) {
	const table = `Pro FromIP   FPrt ToIP     TPrt DestIP   DPrt State       Expires PEName PEData
TCP 0A580002 9C40 0A576401 0050 0A570003 0050 SYN_RECV         58
TCP 0A580002 9C41 0A576401 0050 0A570003 0050 FIN_WAIT        110
TCP 0A580002 0000 0A576401 0050 0A570003 0050 ASSURED          40
UDP 0A580002 9C42 0A576401 0035 0A570003 0035 UDP             290
`
	got, err := parseHandshakes(strings.NewReader(table))
	if err != nil || len(got) != 2 || got[0].Answered || !got[1].Answered || got[0].Backend.String() != "10.87.0.3:80" {
		t.Errorf("got %+v and the error %v", got, err)
	}
}
