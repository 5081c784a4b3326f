package ipvs

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/moby/ipvs"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

var _ = []interface {
	VirtualServices() ([]model.VirtualService, error)
	VirtualService(model.Frontend) (model.VirtualService, bool, error)
	Apply([]Change) (int, error)
	Close()
}{(*Kernel)(nil), (*Fake)(nil)}

// fakeHandle is a fake handle whose results the test defines.
type fakeHandle struct {
	handle
	closed  chan struct{}
	close   sync.Once
	service func(*ipvs.Service) error // result of every write of a service
	dest    func(*ipvs.Destination) error
	read    func(*ipvs.Service) (*ipvs.Service, error)
	writes  []string
}

func newFakeHandle() *fakeHandle { return &fakeHandle{closed: make(chan struct{})} }

func (s *fakeHandle) recordWrite(what string, err error) error {
	s.writes = append(s.writes, what)
	return err
}

func (s *fakeHandle) NewService(x *ipvs.Service) error {
	return s.recordWrite("new service", s.service(x))
}
func (s *fakeHandle) UpdateService(*ipvs.Service) error { return s.recordWrite("set service", nil) }
func (s *fakeHandle) DelService(x *ipvs.Service) error {
	return s.recordWrite("delete service", s.service(x))
}
func (s *fakeHandle) NewDestination(_ *ipvs.Service, d *ipvs.Destination) error {
	return s.recordWrite("new destination", s.dest(d))
}
func (s *fakeHandle) UpdateDestination(*ipvs.Service, *ipvs.Destination) error {
	return s.recordWrite("set destination", nil)
}
func (s *fakeHandle) DelDestination(_ *ipvs.Service, d *ipvs.Destination) error {
	return s.recordWrite("delete destination", s.dest(d))
}
func (s *fakeHandle) GetService(x *ipvs.Service) (*ipvs.Service, error) { return s.read(x) }
func (s *fakeHandle) Close() {
	s.close.Do(func() {
		close(s.closed)
	})
}

func kernelWithHandles(deadline time.Duration, handles ...handle) *Kernel {
	return &Kernel{callTimeout: deadline, openHandle: func() (handle, error) {
		if len(handles) == 0 {
			return nil, errors.New("no more sockets")
		}
		h := handles[0]
		handles = handles[1:]
		return h, nil
	}}
}

func TestHangingCallTimesOutAndItsSocketIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hung, fresh := newFakeHandle(), newFakeHandle()
		hung.service = func(*ipvs.Service) error {
			<-hung.closed // like a read from a closed netlink socket
			return errors.New("use of closed file")
		}
		fresh.service = func(*ipvs.Service) error { return nil }
		k := kernelWithHandles(10*time.Millisecond, hung, fresh)
		defer k.Close()
		add := []Change{{Op: AddService, Frontend: tcp("10.0.0.1:80"), Scheduling: model.Scheduling{Scheduler: rr}}}
		if applied, err := k.Apply(add); applied != 0 || !errors.Is(err, ErrDeadline) {
			t.Errorf("a call without an answer: %d applied, error %v, want %v", applied, err,
				ErrDeadline)
		}
		select {
		case <-hung.closed:
		default:
			t.Error("the socket of the hanging call was not closed")
		}
		if applied, err := k.Apply(add); applied != 1 || err != nil {
			t.Errorf("the next call: %d applied, error %v", applied, err)
		}
	})
}

func TestApplyExplainsKernelErrors(t *testing.T) {
	f, b := tcp("10.0.0.1:80"), backend("10.0.1.1:80", 1)
	tests := map[string]struct {
		change Change
		errno  error
		says   string // empty if the change succeeds
		writes []string
	}{
		"deleting a missing server succeeds": {Change{Op: DeleteService, Frontend: f},
			unix.ESRCH, "", []string{"delete service"}},
		"deleting a missing backend succeeds": {Change{Op: DeleteBackend, Frontend: f,
			Backend: b}, unix.ENOENT, "", []string{"delete destination"}},
		"deleting a backend without a server succeeds": {Change{Op: DeleteBackend, Frontend: f,
			Backend: b}, unix.ESRCH, "", []string{"delete destination"}},
		"adding an existing server updates it": {Change{Op: AddService, Frontend: f}, unix.EEXIST,
			"", []string{"new service", "set service"}},
		"adding an existing backend updates it": {Change{Op: AddBackend, Frontend: f,
			Backend: b}, unix.EEXIST, "", []string{"new destination", "set destination"}},
		"a missing scheduler is named": {Change{Op: AddService, Frontend: f,
			Scheduling: model.Scheduling{Scheduler: model.Scheduler{Name: "ovf"}}}, unix.ENOENT, "modprobe ip_vs_ovf",
			slices.Repeat([]string{"new service"}, 1+len(FallbackSchedulers))},
		"adding a backend without a virtual service fails": {Change{Op: AddBackend, Frontend: f, Backend: b},
			unix.ESRCH, "no such virtual service", []string{"new destination"}},
		"a missing capability is named": {Change{Op: AddService, Frontend: f}, unix.EPERM,
			"CAP_NET_ADMIN", []string{"new service"}},
		"a backend of another family is refused": {Change{Op: AddBackend, Frontend: f,
			Backend: backend("[fd00::1]:80", 1)}, nil,
			"backend [fd00::1]:80 is IPv6, but its frontend 10.0.0.1:80/TCP is IPv4", nil},
		"a protocol without ports is refused": {Change{Op: AddService,
			Frontend: model.Frontend{Addr: f.Addr, Proto: "ICMP"}}, nil, `protocol "ICMP"`, nil},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			s := newFakeHandle()
			s.service = func(*ipvs.Service) error { return test.errno }
			s.dest = func(*ipvs.Destination) error { return test.errno }
			k := kernelWithHandles(time.Minute, s)
			defer k.Close()
			_, err := k.Apply([]Change{test.change})
			if test.says == "" && err != nil || test.says != "" && (err == nil ||
				!strings.Contains(err.Error(), test.says)) {
				t.Errorf("error %v, want one that says %q", err, test.says)
			}
			if test.errno != nil && err != nil && !errors.Is(err, test.errno) {
				t.Errorf("error %v does not wrap %v", err, test.errno)
			}
			if diff := cmp.Diff(test.writes, s.writes); diff != "" {
				t.Errorf("calls (-want +got):\n%s", diff)
			}
		})
	}
}

func TestApplyContinuesAfterAFailedChange(t *testing.T) {
	bad, good := tcp("10.0.0.1:80"), tcp("10.0.0.2:80")
	k := NewFake()
	k.FailOn(func(c Change) error {
		if c.Frontend == bad && c.Op == AddService {
			return fmt.Errorf("no luck")
		}
		return nil
	})
	applied, err := k.Apply(Diff([]model.VirtualService{virtualService(bad, rr, backend("10.0.1.1:80", 1)),
		virtualService(good, rr, backend("10.0.1.1:80", 1))}, nil, noAddresses))
	if applied != 2 {
		t.Errorf("%d changes applied, want the 2 of the other server", applied)
	}
	if err == nil || strings.Count(err.Error(), "\n") != 0 ||
		!strings.Contains(err.Error(), "add service 10.0.0.1:80/TCP") {
		t.Errorf("error %q, want one line with the failed change", err)
	}
}

func TestProbeErrorNamesTheCause(t *testing.T) {
	tests := map[string]struct {
		write, read error
		want        error
		says        string
	}{
		"IPVS works": {},
		"no IPVS in the kernel": {read: errors.New("Expected only one service obtained=0"),
			want: ErrNoIPVS, says: "modprobe ip_vs"},
		"no permission for IPVS": {write: unix.EPERM, want: ErrNotPermitted,
			says: "CAP_NET_ADMIN"},
		"a service of an earlier probe exists": {write: unix.EEXIST},
		"the service of the probe disappears":  {read: unix.ESRCH, says: "read a service back"},
		"the kernel is out of memory":          {write: unix.ENOMEM, says: "add a service"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			s := newFakeHandle()
			adds := 0
			s.service = func(*ipvs.Service) error {
				adds++
				if adds == 1 {
					return test.write
				}
				return nil
			}
			s.read = func(x *ipvs.Service) (*ipvs.Service, error) { return x, test.read }
			k := kernelWithHandles(time.Minute, s)
			defer k.Close()
			err := k.checkIPVSWorks()
			if test.want != nil && !errors.Is(err, test.want) || (err == nil) != (test.says == "") {
				t.Errorf("error %v, want %v", err, test.want)
			}
			if err != nil && !strings.Contains(err.Error(), test.says) {
				t.Errorf("error %q does not say %q", err, test.says)
			}
			if test.says == "" && s.writes[len(s.writes)-1] != "delete service" {
				t.Errorf("the probe left its service: %v", s.writes)
			}
		})
	}
}

func TestAKernelWithoutMaglevNamesAnotherScheduler(t *testing.T) {
	s := newFakeHandle()
	s.service = func(service *ipvs.Service) error {
		if service.SchedName != "rr" {
			return unix.ENOENT
		}
		return nil
	}
	s.read = func(x *ipvs.Service) (*ipvs.Service, error) { return x, nil }
	k := kernelWithHandles(time.Minute, s)
	defer k.Close()
	if err := k.checkIPVSWorks(); err != nil {
		t.Errorf("probe: %v", err)
	}
	if got, want := k.MissingModule(), (model.MissingModule{Module: "ip_vs_mh", Instead: "rr"}); got != want {
		t.Errorf("the kernel lacks %+v, want %+v", got, want)
	}
	_, err := k.Apply([]Change{{Op: AddService, Frontend: tcp("10.0.0.1:80"), Scheduling: model.Scheduling{Scheduler: model.Maglev}}})
	if err == nil || !strings.Contains(err.Error(), "the kernel has scheduler rr") {
		t.Errorf("error %v, want one that names rr", err)
	}
}

func TestCallsAfterCloseFail(t *testing.T) {
	k := kernelWithHandles(time.Second, newFakeHandle())
	k.Close()
	if _, err := k.VirtualServices(); !errors.Is(err, ErrClosed) {
		t.Errorf("error %v, want %v", err, ErrClosed)
	}
}
