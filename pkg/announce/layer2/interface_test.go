package layer2

import (
	"bytes"
	"net"
	"testing"
)

func TestOneInterfaceLooksAsInTheListOfAll(t *testing.T) {
	all, err := net.Interfaces()
	if err != nil {
		t.Fatal(err)
	}
	// Check only the first two interfaces, which do not change while other tests add links.
	for _, want := range all[:min(len(all), 2)] {
		got, err := interfaceByName(want.Name)
		if err != nil {
			t.Fatal(err)
		}
		if got.Index != want.Index || got.Flags != want.Flags&(net.FlagUp|net.FlagRunning) ||
			!bytes.Equal(got.HardwareAddr, want.HardwareAddr) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	if got, err := interfaceByName("missing0"); err == nil {
		t.Errorf("a missing interface is %+v", got)
	}
}
