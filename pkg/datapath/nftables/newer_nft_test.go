package nftables

import (
	"os/exec"
	"testing"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/firewall"
	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

// addNewerSet does what nft 1.1.3 does for "table inet filter { set trusted { type ipv4_addr; }; }". nft 1.0.6
// crashes on the user data.
func addNewerSet(t *testing.T) {
	k, err := openNetlinkTable("filter")
	if err != nil {
		t.Fatal(err)
	}
	defer k.close()
	b := &batch{table: "filter"}
	b.addBeginOrEnd(unix.NFNL_MSG_BATCH_BEGIN)
	b.add(unix.NFT_MSG_NEWTABLE, nil)
	b.add(unix.NFT_MSG_NEWSET, func(e *netlink.AttributeEncoder) {
		e.String(unix.NFTA_SET_NAME, "trusted")
		e.Uint32(unix.NFTA_SET_KEY_TYPE, uint32(ipv4Field))
		e.Uint32(unix.NFTA_SET_KEY_LEN, 4)
		e.Uint32(unix.NFTA_SET_ID, 1)
		e.Bytes(unix.NFTA_SET_USERDATA, []byte{0, 4, 2, 0, 0, 0, 3, 8, 0, 4, 4, 0, 0, 0, 1, 0})
	})
	b.addBeginOrEnd(unix.NFNL_MSG_BATCH_END)
	if err := k.send(b); err != nil {
		t.Fatal(err)
	}
}

func TestKernelTableWorksBesideASetOfANewerNft(t *testing.T) {
	netnstest.Enter(t)
	addNewerSet(t)
	t.Setenv("PATH", "")
	if _, err := exec.LookPath("nft"); err == nil {
		t.Fatal("the program nft is within reach")
	}
	table, err := New("")
	if err != nil {
		t.Fatal(err)
	}
	if !mustSync(t, table, example) || mustSync(t, table, example) {
		t.Error("Sync must write once")
	}
	_, errFirewall := firewall.DropChains(t.Context(), "input")
	for _, err := range []error{errFirewall, table.Apply(t.Context(), example, model.NodeState{}), table.Delete(t.Context())} {
		if err != nil {
			t.Error(err)
		}
	}
	for name, want := range map[string]bool{DefaultTable: false, "filter": true} {
		if exists, err := Exists(t.Context(), name); exists != want || err != nil {
			t.Errorf("table %s: exists %v, error %v", name, exists, err)
		}
	}
}
