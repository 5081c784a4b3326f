package scripts

import (
	"context"
	"net"
	"net/netip"
	"reflect"
	"testing"
	"testing/synctest"

	"github.com/fairlead/fairlead/pkg/announce/layer2"
	"github.com/fairlead/fairlead/pkg/speaker/agent"
)

// A speaker leaves out each part that its machine lacks, and says nothing. The scripts would then test another product.
func TestTheSimulatedMachineHasEveryOptionalPart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t.Context())
		n := must(newNode(w, "n1"))
		n.kernel = newKernel(n)
		p := &speakerProcess{}
		p.process, _ = w.spawn(n.name, n)
		defer p.kill()
		machine := p.fakeMachine(must(agent.ParseFlags("--node-name=n1")))
		for _, part := range []any{machine, machine.Kernel.Datapath(layer2.NewFake(layer2.Config{}))} {
			for _, name := range nilFields(reflect.ValueOf(part)) {
				t.Errorf("the simulated machine lacks %s: add a fake in speaker_test.go", name)
			}
		}
	})
}

// nilFields names the exported fields that are nil, also those of nested parts of the wiring.
func nilFields(part reflect.Value) (names []string) {
	for field, value := range part.Fields() {
		switch kind := value.Kind(); {
		case !field.IsExported():
		case kind == reflect.Struct:
			names = append(names, nilFields(value)...)
		case kind != reflect.Pointer && kind != reflect.Interface && kind != reflect.Func:
		case value.IsNil():
			names = append(names, part.Type().String()+"."+field.Name)
		case kind == reflect.Pointer && value.Elem().Type().PkgPath() == part.Type().PkgPath():
			names = append(names, nilFields(value.Elem())...)
		}
	}
	return names
}

// noStandalone is the speaker.Standalone of a node without fairlead-lb.
type noStandalone struct{}

func (noStandalone) VIPs(context.Context) ([]netip.Addr, error) { return nil, nil }

func (noStandalone) Yield(context.Context, []netip.Addr) error { return nil }

// icmpSocket waits for "packet too big", which the simulated network never sends.
type icmpSocket struct {
	net.PacketConn
	closed chan struct{}
}

func listenForICMP(context.Context, string) (net.PacketConn, error) {
	return icmpSocket{closed: make(chan struct{})}, nil
}

func (s icmpSocket) ReadFrom([]byte) (int, net.Addr, error) {
	<-s.closed
	return 0, nil, net.ErrClosed
}

func (s icmpSocket) Close() error {
	close(s.closed)
	return nil
}
