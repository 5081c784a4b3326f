package controller

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
)

// reconcileService reconciles a Service that Fairlead serves, or served until now.
func (c *Controller) reconcileService(ctx context.Context, key types.NamespacedName) error {
	return reconcile(ctx, c, ipam.Service(key), kind[*corev1.Service]{
		cached: func() (*corev1.Service, bool) {
			svc, exists := c.service(key.String())
			if !exists {
				return nil, false
			}
			newest := *svc // patchStatus replaces it
			return &newest, true
		},
		read: func(ctx context.Context) (*corev1.Service, error) {
			svc, err := c.config.Core.CoreV1().Services(key.Namespace).Get(ctx, key.Name,
				metav1.GetOptions{})
			if err == nil {
				viprequest.Trim(svc)
			}
			return svc, err
		},
		asks: c.config.Rules.Ours,
		serve: func(ctx context.Context, svc *corev1.Service, own []*v1alpha1.VIP) error {
			if err := c.serve(ctx, svc, own); err != nil {
				return err
			}
			return c.reportFaults(ctx, svc)
		},
		end: func(ctx context.Context, svc *corev1.Service, vips []*v1alpha1.VIP) error {
			c.disputes.forget(key)
			c.disputes.published(key, nil)
			c.warnOfExternalIPs(key, svc)
			if svc == nil {
				return nil
			}
			if len(vips) > 0 {
				if err := c.publish(ctx, svc, withoutAddresses(svc, vips), nil, vips); err != nil {
					return err
				}
			}
			return c.reportFaults(ctx, svc)
		},
	})
}

// serve reconciles the VIPs and the status of a Service that Fairlead serves.
func (c *Controller) serve(ctx context.Context, svc *corev1.Service, own []*v1alpha1.VIP) error {
	request, err := c.config.Rules.Request(svc)
	if err == nil {
		err = c.checkLimits(request, own)
	}
	if err == nil {
		err = c.provide(ctx, svc, request, own)
		if !apierrors.IsInvalid(err) {
			return err
		}
		// The API server validates the backends that annotations name.
		err = fmt.Errorf("its VIP cannot be written as its annotations want it, correct them: %w",
			err)
	}
	c.metrics.allocations.WithLabelValues(ipam.ResultInvalid, "").Inc()
	for _, notice := range c.config.Rules.Notices(svc) { // a misspelt key may be the cause
		err = fmt.Errorf("%w; %s", err, notice)
	}
	if len(own) == 0 {
		c.allocator.Withdraw(ipam.Service(keyOf(svc)))
		return c.publish(ctx, svc, svc.Status.LoadBalancer.Ingress, c.invalidCondition(err), nil)
	}
	return c.provide(ctx, svc, earlierRequest(svc, own, err), own)
}

// earlierRequest returns what a Service with an invalid value keeps. The limits of the pool still
// apply to it: a mistake in an annotation must not keep an address or a backend that the operator
// forbids.
func earlierRequest(svc *corev1.Service, own []*v1alpha1.VIP, invalid error) viprequest.Request {
	frontends := map[corev1.IPFamily][]v1alpha1.Frontend{}
	for _, vip := range own {
		if addr, ok := ipam.AddressOf(vip); ok && frontends[viprequest.FamilyOf(addr)] == nil {
			frontends[viprequest.FamilyOf(addr)] = slices.DeleteFunc(slices.Clone(vip.Spec.Frontends),
				func(f v1alpha1.Frontend) bool {
					return ipam.RequesterOfFrontend(f) != ipam.Service(keyOf(svc))
				})
		}
	}
	return viprequest.Earlier(svc, frontends, invalid)
}

// provide allocates the missing addresses of a Service, and writes the result.
func (c *Controller) provide(
	ctx context.Context, svc *corev1.Service, request viprequest.Request, own []*v1alpha1.VIP,
) error {
	p := c.plan(svc, request, own)
	t := serviceTenant(request, &p.request)
	t.shown = addressesOf(svc)
	created, failures, err := c.allocate(ctx, t, &p.request)
	if err != nil {
		return err
	}
	p.adopt(created)
	if len(failures) > 0 {
		p.giveUp(c.allocator.Deadlocked(ipam.Service(keyOf(svc))))
	}
	if request.RequireAll && len(p.current) < len(request.Families) {
		p.dropUnpublished(svc)
	}
	return c.settle(ctx, svc, request, t, &p, failures)
}

// settle writes the VIPs, then the status of the Service. It releases surplus VIPs last, after the
// status no longer shows their addresses.
func (c *Controller) settle(
	ctx context.Context, svc *corev1.Service, request viprequest.Request, t tenant, p *plan,
	failures []ipam.Failure,
) error {
	vips := p.ordered(request.Families)
	var conflicts []string
	for i, vip := range vips {
		guest, notes := c.yieldHolder(t, vip, &p.request)
		synced, clashes, err := c.syncVIP(ctx, guest, vip)
		if err != nil {
			return err
		}
		vips[i], conflicts = synced, slices.Concat(conflicts, notes, clashes)
	}
	entries := c.ingress(svc, vips)
	if len(vips) == 0 && len(p.surplus) == 0 && !c.allocator.HasPools() {
		entries = svc.Status.LoadBalancer.Ingress // a backup or the CRD may bring the pools back
	}
	wait, rival := c.answerRival(ctx, svc, entries)
	if wait > 0 && len(p.surplus) == 0 {
		c.serviceQueue.AddAfter(keyOf(svc), wait)
		return nil
	}
	problems := slices.Concat(conflicts, p.notes)
	for family := range p.current {
		closed := viprequest.DescribeClosed(request.Frontends(corev1.IPFamily(family)),
			corev1.IPFamily(family))
		if closed != "" {
			problems = append(problems, closed)
		}
	}
	if rival != "" {
		problems = append(problems, rival)
	}
	problems = append(problems, remarksOn(keyOf(svc), vips...)...)
	request.Notices = slices.Concat(request.Notices, c.externalNotices(svc, vips))
	condition := c.conditionFor(request, vips, failures, problems)
	noteOpenRelay(condition, keyOf(svc), vips)
	condition.Message += c.internalTrafficNote(t, vips)
	if err := c.publish(ctx, svc, entries, condition, p.surplus); err != nil {
		return err
	}
	c.disputes.published(keyOf(svc), entries)
	return c.release(ctx, t.requester, p.surplus)
}
