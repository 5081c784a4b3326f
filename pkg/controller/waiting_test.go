package controller

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// A tenant must not be able to keep the controller busy with one annotation.
func TestOneChangeCausesFewWritesForWaitingServices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/29")
		w.start()
		w.create(service("holder", "IPv4", annotated(viprequest.AnnotationShareKey, "k"), port(81), requestsAddress("192.0.2.5")))
		w.wantIngress("holder", "192.0.2.5")
		for i := range 60 {
			w.create(service(fmt.Sprint("waits", i), "IPv4", annotated(viprequest.AnnotationShareKey, "other"), requestsAddress("192.0.2.5")))
		}
		w.wantCondition("waits59", "False", `shares the address with the key "k"`)
		w.waitUntilIdle()
		w.edit("holder", annotated(viprequest.AnnotationShareKey, "changed"))
		w.wantCondition("waits0", `shares the address with the key "changed"`)
		if writes := w.waitUntilIdle(); len(writes) > 20 {
			t.Errorf("one annotation caused %d writes: %s", len(writes), strings.Join(writes, ", "))
		}
		w.edit("holder", annotated(viprequest.AnnotationShareKey, "other")) // now one of the waiting Services can share the address
		w.eventually("users of the address", func() string {
			if got := w.describeAllocations(); got != "192.0.2.5=waits0+holder" {
				return fmt.Sprintf("%q", got)
			}
			return ""
		})
	})
}

func TestAServiceThatRequestsAnAddressComesBeforeAnOlderOne(t *testing.T) {
	for _, c := range []struct {
		name, addresses, want string
		poolComesLast         bool
	}{
		{"when the pool is created", "192.0.2.0/29", "192.0.2.0=young 192.0.2.1=old", true},
		{"when a pool with one address is created", "192.0.2.0/32", "192.0.2.0=young", true},
		{"when the controller starts", "192.0.2.0/29", "192.0.2.0=young 192.0.2.1=old", false},
		{"when the controller starts with one address", "192.0.2.0/32", "192.0.2.0=young", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.create(service("old", "IPv4"))
				w.create(service("young", "IPv4", requestsAddress("192.0.2.0")))
				if c.poolComesLast {
					w.start()
					w.wantCondition("old", "False")
					w.wantCondition("young", "False")
					w.createPool("a", 0, c.addresses)
				} else {
					w.createPool("a", 0, c.addresses)
					w.start()
				}
				w.wantVIPs(c.want)
			})
		})
	}
}

func TestARequestThatCannotBeMetBlocksNoAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/31")
		w.start()
		w.create(service("stuck", "IPv4", requestsAddress("192.0.2.0"), annotated(viprequest.AnnotationPool, "missing")))
		w.wantCondition("stuck", "False")
		w.create(service("first", "IPv4"))
		w.wantIngress("first", "192.0.2.1") // an address that another Service requests is allocated last
		w.create(service("second", "IPv4"))
		w.wantIngress("second", "192.0.2.0")
	})
}

// kube-vip lets Services share an address without a sharing key.
func TestTheOldestServiceKeepsAnAddressThatSeveralShow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.create(service("a-old", "IPv4", requestsAddress("192.0.2.5"), withIngress("192.0.2.5")))
		w.create(service("b-young", "IPv4", port(81), requestsAddress("192.0.2.5"), withIngress("192.0.2.5")))
		w.createPool("a", 0, "192.0.2.0/29")
		w.start()
		w.wantVIPs("192.0.2.5=a-old")
		w.wantCondition("b-young", "False", "is already in use", viprequest.AnnotationShareKey)
	})
}
