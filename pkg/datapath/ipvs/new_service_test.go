package ipvs

import (
	"errors"
	"strings"
	"testing"

	"github.com/moby/ipvs"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// pausing is a socket that pauses after each new backend, until the test has received from the channel twice.
type pausing struct {
	handle
	pause chan struct{}
}

func (p pausing) NewDestination(s *ipvs.Service, d *ipvs.Destination) error {
	err := p.handle.NewDestination(s, d)
	p.pause <- struct{}{}
	p.pause <- struct{}{}
	return err
}

// addAmidFlows adds a virtual service, and starts ten further flows after each backend.
func addAmidFlows(t *testing.T, service model.VirtualService) {
	t.Helper()
	socket, err := openHandle("")
	if err != nil {
		t.Error(err)
		return
	}
	pause := make(chan struct{})
	k := kernelWithHandles(defaultDeadline, pausing{socket, pause})
	defer k.Close()
	go func() {
		defer close(pause)
		if _, err := k.Apply(Diff([]model.VirtualService{service}, nil, allAddresses)); err != nil {
			t.Error(err)
		}
	}()
	port := 20000
	for range pause {
		for range 10 {
			if _, err := backendForPort(port); err != nil {
				t.Error(err)
			}
			port++
		}
		<-pause
	}
}

// IPVS remembers the backend of each flow, so a wrong choice while the service was incomplete is still visible
// afterwards.
func TestKernelANewServiceSendsNoFlowToTheWrongBackend(t *testing.T) {
	service := flowService(model.MaglevByPort, 1, 1, 0, 1, 1, 1, 1, 1)
	amid := backendsByFlowAfter(t, func(*Kernel) { addAmidFlows(t, service) })
	if count := countMoved(amid, backendsByFlow(t, service)); count != 0 {
		t.Errorf("%d flows that began while the virtual service was added have the wrong backend", count)
	}
}

// withoutSchedulers is a handle that simulates a kernel without any scheduler.
type withoutSchedulers struct{ handle }

func (withoutSchedulers) UpdateService(*ipvs.Service) error { return unix.ENOENT }

func TestKernelANewServiceWithAMissingSchedulerIsDeleted(t *testing.T) {
	reader := realKernel(t)
	socket, err := openHandle("")
	if err != nil {
		t.Fatal(err)
	}
	k := kernelWithHandles(defaultDeadline, withoutSchedulers{socket})
	defer k.Close()
	applied, err := k.Apply(Diff([]model.VirtualService{flowService(model.MaglevByPort, 1, 1)}, nil, allAddresses))
	if applied != 0 || !errors.Is(err, unix.ENOENT) || !strings.Contains(err.Error(), "modprobe ip_vs_mh") {
		t.Errorf("%d changes applied, error %v; want none, and the name of the module", applied, err)
	}
	if left, err := reader.VirtualServices(); err != nil || len(left) > 0 {
		t.Errorf("the kernel has %v, error %v", left, err)
	}
}
