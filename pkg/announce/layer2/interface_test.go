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
	for _, want := range all[:min(len(all), 2)] { // lo and the first card stay while other tests add links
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
