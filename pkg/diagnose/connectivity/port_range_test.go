package connectivity

import (
	"syscall"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestARefusalPassesOnlyAtAPortRange(t *testing.T) {
	for endPort, want := range map[int32]Outcome{0: Refused, 59999: Answered} {
		port := frontend("web", 10000, "TCP")
		port.EndPort = endPort
		f := &fakeNode{vip: vipWith(port), pods: 1, answer: func(model.Target) error { return syscall.ECONNREFUSED }}
		backends := f.test(t, Question{Service: "shop/web"}).Ports["10000/TCP"].Backends
		if len(backends) != 1 || backends[0].Outcome != want || len(f.connections()) != 1 {
			t.Errorf("with endPort %d the backends are %+v after the connections %v, want one that is %s", endPort, backends, f.connections(), want)
		}
	}
}
