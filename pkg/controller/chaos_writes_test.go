package controller

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	k8stesting "k8s.io/client-go/testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
)

// checkAfterWrite is called after every write, with the server locked.
func (c *chaosRun) checkAfterWrite(write string) {
	fail := func(format string, args ...any) {
		c.violations = append(c.violations, "after "+write+": "+fmt.Sprintf(format, args...))
	}
	vips, services := c.objects()
	c.remember(write, vips, services)
	c.rememberLine()
	together := map[string]bool{}
	for _, vip := range vips {
		for i, a := range vip.Spec.Frontends {
			for _, b := range vip.Spec.Frontends[:i] {
				if a.Service.Name == b.Service.Name || a.ConfigMap != "" && b.ConfigMap != "" {
					continue // of one Service, or of one ConfigMap
				}
				pair := fmt.Sprint(vip.Name, vip.UID, min(a.Service.UID, b.Service.UID), max(a.Service.UID, b.Service.UID))
				together[pair] = true
				if c.sharingPairs[pair] { // check a pair only when it forms, because a Service may stop sharing later
					continue
				}
				if c.joinsByLine(vip, a, b) || c.joinsByLine(vip, b, a) {
					continue
				}
				if why := viprequest.Disagreement(a, b); why != "" {
					fail("VIP %s: %s: %s", vip.Name, why, c.recall(a.Service.Name, b.Service.Name, vip.Name))
				}
			}
		}
	}
	c.sharingPairs = together
	if !c.singleController { // one controller may undo a write of another between the writes of a VIP and its Service
		return
	}
	for _, svc := range services {
		for _, addr := range addressesInStatus(svc) {
			has := slices.ContainsFunc(vips, func(vip *v1alpha1.VIP) bool {
				now, _ := vipRefersToRequester(vip, ipam.Service(serviceKey(svc)), svc.UID)
				return vip.Name == viprequest.VIPName(addr) && now
			})
			if !has {
				fail("Service %s shows %s, but its VIP has no frontend of the Service: %s", svc.Name, addr, c.recall(svc.Name, viprequest.VIPName(addr)))
			}
		}
	}
}

// joinsByLine reports whether a Service is on an address that the ConfigMap maps to it. It needs no sharing key there,
// and may join before the controller has removed the frontend of the Service that the line listed before. Likewise, a
// guest may still be there after the line's next Service has joined. checkUnmappedLeft checks that it leaves in the end.
func (c *chaosRun) joinsByLine(vip *v1alpha1.VIP, own, mapped v1alpha1.Frontend) bool {
	if mapped.ConfigMap == "" || own.Overlaps(&mapped) {
		return false
	}
	return time.Since(c.mappedAt[own.Service.Name]) <= chaosLag || wasAllocatedViaConfigMap(vip, ipam.RequesterOfFrontend(own))
}

// checkUnmappedLeft fails the test if a Service is still on a mapped VIP, although the ConfigMap line lists another
// Service.
func (c *chaosRun) checkUnmappedLeft(vip *v1alpha1.VIP) {
	isMapped := slices.ContainsFunc(vip.Spec.Frontends, func(f v1alpha1.Frontend) bool { return f.ConfigMap != "" })
	for service := range oneFrontendPerRequestingService(vip) {
		if isMapped && service.Name != c.mappedService {
			c.Errorf("%s stays on VIP %s, whose line names %s", service, vip.Name, c.mappedService)
		}
	}
}

// rememberLine records the Services that the ConfigMap names before and after a write.
func (c *chaosRun) rememberLine() {
	c.mappedAt[c.mappedService] = time.Now()
	if object, err := c.core.Tracker().Get(corev1.SchemeGroupVersion.WithResource("configmaps"), "kube-system", "vips"); err == nil {
		c.mappedService = strings.TrimPrefix(object.(*corev1.ConfigMap).Data["192.0.2.3"], "default/")
	}
	c.mappedAt[c.mappedService] = time.Now()
}

// remember records the result of a write.
func (c *chaosRun) remember(write string, vips []*v1alpha1.VIP, services []*corev1.Service) {
	name := strings.Fields(write + " ? ?")[2]
	for _, vip := range vips {
		if vip.Name == name {
			for _, f := range vip.Spec.Frontends {
				write += fmt.Sprintf(" %s/%s:%d", f.Service.Name, f.Service.UID, f.Port)
			}
		}
	}
	for _, svc := range services {
		if svc.Name == name {
			condition := meta.FindStatusCondition(svc.Status.Conditions, ServiceAllocated)
			write += fmt.Sprint(" ", svc.UID, " rv", svc.ResourceVersion, addressesInStatus(svc), svc.Spec.Type, svc.Spec.Ports[0].Port, svc.Spec.IPFamilies,
				*svc.Spec.IPFamilyPolicy, svc.Annotations, condition)
		}
	}
	c.history = append(c.history, write)
}

// recall returns the last recorded writes that mention any of the names, for a failure message.
func (c *chaosRun) recall(names ...string) string {
	var lines []string
	for i := len(c.history) - 1; i >= 0 && len(lines) < 14; i-- {
		if slices.ContainsFunc(names, func(name string) bool { return strings.Contains(c.history[i], name) }) {
			lines = append(lines, c.history[i])
		}
	}
	slices.Reverse(lines)
	return "\n" + strings.Join(lines, "\n")
}

// TestAServiceMayOvertakeItsLine plays an order that random plays seldom reach: see joinsByLine.
func TestAServiceMayOvertakeItsLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newChaosRun(t, 0)
		var lineIsLate atomic.Bool
		c.fairlead.PrependReactor("update", "vips", func(action k8stesting.Action) (bool, runtime.Object, error) {
			frontends := action.(k8stesting.UpdateAction).GetObject().(*v1alpha1.VIP).Spec.Frontends
			keepsOld := slices.ContainsFunc(frontends, func(f v1alpha1.Frontend) bool { return f.Service.Name == "old" })
			return lineIsLate.Load() && !keepsOld, nil, errors.New("the request was lost")
		})
		c.start(withConfigMapSource)
		c.create(service("old", "IPv4", ofType(corev1.ServiceTypeClusterIP, 81)))
		c.setConfigMap("192.0.2.3", "default/old")
		c.wantMapped("192.0.2.3=old:81")

		lineIsLate.Store(true)
		c.setConfigMap("192.0.2.3", "default/new")
		synctest.Wait() // the controller has read the line
		c.create(service("new", "IPv4", annotated(viprequest.AnnotationAddresses, "192.0.2.3")))
		c.wantMapped("192.0.2.3=new:80+old:81")
		lineIsLate.Store(false)
		c.wantMapped("192.0.2.3=new:80")
		c.checkWhenIdle()
	})
}
