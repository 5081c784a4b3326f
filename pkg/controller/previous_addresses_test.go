package controller

import (
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
)

// withIngress gives a Service a status with addresses, as another load balancer would have left it.
func withIngress(addresses ...string) func(*corev1.Service) {
	return func(svc *corev1.Service) {
		for _, addr := range addresses {
			svc.Status.LoadBalancer.Ingress = append(svc.Status.LoadBalancer.Ingress, corev1.LoadBalancerIngress{IP: addr})
		}
	}
}

// startWithClock starts a controller, and returns a function that advances its clock until a Service no longer waits
// for the pool of its previous address.
func (w *world) startWithClock() (endWait func(name string)) {
	var ahead atomic.Int64
	w.start(func(c *Config) { c.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) } })
	return func(name string) {
		ahead.Add(int64(2 * ipam.PoolWaitTimeout))
		w.edit(name, labelled("woken", strconv.FormatInt(ahead.Load(), 10)))
	}
}

func TestServicesWaitForThePoolsOfTheirPreviousAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		endWait := w.startWithClock()
		w.create(service("migrated", "IPv4", withIngress("198.51.100.2")))
		w.create(service("restored", "IPv4", annotated(viprequest.AnnotationAllocated, "198.51.100.3")))
		w.create(service("both", "IPv4 IPv6", requireDualStack, withIngress("192.0.2.5", "2001:db8::5")))
		endWait("migrated") // the Services are old
		w.createPool("dmz", 0, "192.0.2.0/29")
		for _, name := range []string{"migrated", "restored", "both"} {
			w.wantCondition(name, "False", "previous address", "dmz")
		}
		w.wantIngress("migrated", "198.51.100.2")
		if got := w.ingress("both"); !strings.Contains(got, "192.0.2.5") {
			t.Errorf("the waiting Service shows only %q", got)
		}
		w.createPool("office", 0, "198.51.100.0/29", "2001:db8::/64")
		w.wantIngress("restored", "198.51.100.3")
		w.wantCondition("migrated", "has 198.51.100.2")
		w.wantCondition("both", "has 192.0.2.5", "and 2001:db8::5")
	})
}

func TestAPoolThatComesDuringAReconcileTakesNoAddressFromTheStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.newController(func(c *Config) { c.Now = func() time.Time { return time.Now().Add(2 * ipam.PoolWaitTimeout) } })
		svc := w.create(service("migrated", "IPv4", withIngress("192.0.2.5")))
		request, err := c.config.Rules.Request(svc)
		if err != nil {
			t.Fatal(err)
		}
		plan := c.planAllocation(svc, request, nil)
		_, failures := c.allocator.Allocate(&plan.requestForMissingAddresses)

		c.allocator.SetPools([]*v1alpha1.VIPPool{w.createPool("office", 0, "192.0.2.0/29")})

		err = c.applyAllocationPlan(w.ctx, svc, request, vipContributionOfService(request, &plan.requestForMissingAddresses), &plan, failures)
		if !errors.Is(err, errStaleCache) {
			t.Errorf("the reconcile returns %v, and is not repeated", err)
		}
		if got := w.ingress("migrated"); got != "192.0.2.5" {
			t.Errorf("the Service shows %q", got)
		}
	})
}

func TestAReplacedAddressIsAWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("dmz", time.Hour, "192.0.2.0/29")
		endWait := w.startWithClock()
		w.create(service("patient", "IPv4", withIngress("198.51.100.2")))
		w.wantCondition("patient", "Waiting for a VIPPool")
		w.create(service("decided", "IPv4", withIngress("198.51.100.3"), annotated(viprequest.AnnotationPool, "dmz")))
		w.wantEvent("Warning AddressChanged", "to 192.0.2.0 from 198.51.100.3")
		endWait("patient")
		w.wantEvent("Warning AddressChanged", "to 192.0.2.1 from 198.51.100.2")
	})
}

func TestTheSecondFamilyIsRememberedUntilItsPoolComes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("four", 0, "192.0.2.0/29")
		endWait := w.startWithClock()
		w.create(service("web", "IPv4 IPv6", withIngress("192.0.2.5", "2001:db8::5")))
		w.wantCondition("web", ReasonNotAsWished, "previous address 2001:db8::5")
		w.wantIngress("web", "192.0.2.5,2001:db8::5")
		endWait("web")
		w.wantIngress("web", "192.0.2.5")
		w.createPool("six", 0, "2001:db8::/64")
		w.wantIngress("web", "192.0.2.5,2001:db8::5")
		if got := w.condition("web"); !strings.HasPrefix(got, "True Allocated") {
			t.Errorf("the condition is %q", got)
		}
	})
}

func TestNewServicesLeavePreviousAddressesToRestoredOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.create(service("new", "IPv4"))
		w.create(service("restored", "IPv4", annotated(viprequest.AnnotationAllocated, "192.0.2.0")))
		w.createPool("a", 0, "192.0.2.0/29")
		w.start()
		w.wantVIPs("192.0.2.0=restored 192.0.2.1=new")
	})
}
