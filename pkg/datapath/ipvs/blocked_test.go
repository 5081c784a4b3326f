package ipvs

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/ipvs"

	"github.com/fairlead/fairlead/pkg/model"
)

// blocked is a fake handle whose call blocks as if it waited for a kernel lock. Close blocks until that call returns.
type blocked struct {
	handle
	unlocked chan struct{}
}

func (b blocked) NewService(*ipvs.Service) error { <-b.unlocked; return nil }
func (b blocked) Close()                         { <-b.unlocked }

func TestACallThatIsBlockedInTheKernelHoldsNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := blocked{unlocked: make(chan struct{})}, newFakeHandle()
		second.service = func(*ipvs.Service) error { return nil }
		k := kernelWithHandles(defaultDeadline, first, second)
		defer k.Close()
		var changes []Change
		for _, address := range []string{"10.0.0.1:80", "10.0.0.2:80", "10.0.0.3:80"} {
			changes = append(changes, Change{Op: AddService, Frontend: tcp(address), Scheduling: model.Scheduling{Scheduler: rr}})
		}
		began := time.Now()
		if applied, err := k.Apply(changes); applied != 0 || !errors.Is(err, ErrDeadline) {
			t.Errorf("%d changes applied, error %v, want %v", applied, err, ErrDeadline)
		}
		if took := time.Since(began); took > defaultDeadline+closeWithin {
			t.Errorf("the changes took %v, more than one deadline", took)
		}
		close(first.unlocked)
		synctest.Wait()
		if applied, err := k.Apply(changes); applied != len(changes) || err != nil {
			t.Errorf("after the kernel went on: %d changes applied, error %v", applied, err)
		}
	})
}

func TestTheKernelIsNotAskedForASchedulerThatCouldDeadlock(t *testing.T) {
	s := newFakeHandle()
	var written, loaded []string
	s.service = func(service *ipvs.Service) error {
		written = append(written, service.SchedName)
		return nil
	}
	k := kernelWithHandles(time.Minute, s)
	defer k.Close()
	k.loadScheduler = func(scheduler string) error {
		loaded = append(loaded, scheduler)
		if scheduler == "lblcr" {
			return ErrDeadline
		}
		return nil
	}
	_, err := k.Apply([]Change{
		{Op: AddService, Frontend: tcp("10.0.0.1:80"), Scheduling: model.Scheduling{Scheduler: model.Scheduler{Name: "lblcr"}}},
		{Op: AddService, Frontend: tcp("10.0.0.2:80"), Scheduling: model.Scheduling{Scheduler: model.Scheduler{Name: "lblc"}}},
		{Op: AddService, Frontend: tcp("10.0.0.3:80"), Scheduling: model.Scheduling{Scheduler: rr}},
	})
	if err == nil || !strings.Contains(err.Error(), "modprobe ip_vs_lblcr") {
		t.Errorf("error %v, want one with the remedy", err)
	}
	if !slices.Equal(loaded, []string{"lblcr", "lblc"}) || !slices.Equal(written, []string{"lblc", "rr"}) {
		t.Errorf("loaded %v, and wrote %v", loaded, written)
	}
}

func TestKernelTellsItsSchedulersWithoutAChange(t *testing.T) {
	k := realKernel(t)
	for name, want := range map[string]bool{"rr": true, "nonesuch": false} {
		if has, err := k.HasScheduler(name); has != want || err != nil {
			t.Errorf("has %s: %t, error %v", name, has, err)
		}
	}
	if services, err := k.listServices(); len(services) != 0 || err != nil {
		t.Errorf("services %v, error %v", services, err)
	}
}
