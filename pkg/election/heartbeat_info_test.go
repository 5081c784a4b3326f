package election

import (
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestInfoOfCurrentAndOlderSpeakersIsDecoded(t *testing.T) {
	info := Info{
		Interfaces: []model.Interface{{Name: "eth0", MAC: "02:00:00:00:00:01", Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}},
		Addresses:  []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")},
		NodeFacts:  model.NodeFacts{FailedVIPs: []string{"10.0.0.9"}},
	}
	same := cmpopts.EquateComparable(netip.Addr{}, netip.Prefix{})
	read, err := decodeInfo(info.encode())
	if diff := cmp.Diff(info, read, same); err != nil || diff != "" {
		t.Errorf("error %v, read (-written +read):\n%s", err, diff)
	}
	read, err = decodeInfo(`{"interfaces":{"eth0":["10.0.0.0/24"]},"unfit":["10.0.0.9"]}`)
	info.Interfaces[0].MAC, info.Addresses, info.Gossips = "", nil, true
	info.NoRelay = model.RelayUnknown
	info.OmitsProblems = true
	if diff := cmp.Diff(info, read, same); err != nil || diff != "" {
		t.Errorf("info of an older speaker: error %v, read (-written +read):\n%s", err, diff)
	}
}
