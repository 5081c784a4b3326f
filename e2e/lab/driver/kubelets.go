package driver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/lab/topology"
)

// A kubelet renews the Lease of its node every 10 s, for 40 s.
const (
	kubeletRenewal = 10 * time.Second
	kubeletLease   = 40
)

// runKubelets does the part of kubelets that Kubernetes' own controller needs to tell living nodes from dead ones.
// It also follows the Service kubernetes. Both go on until stop is called.
func (d *Driver) runKubelets() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var work sync.WaitGroup
	work.Go(func() { repeat(ctx, d.followEndpoints) })
	for _, n := range d.nodes {
		var renewed time.Time
		work.Go(func() {
			repeat(ctx, func(ctx context.Context) error {
				if !d.reachesAPI(n) {
					renewed = time.Time{}
					return nil
				}
				if time.Since(renewed) < kubeletRenewal {
					return nil
				}
				if err := d.reportNode(ctx, n); err != nil {
					return err
				}
				renewed = time.Now()
				return nil
			})
		})
	}
	return func() { cancel(); work.Wait() }
}

// repeat calls a function every second. Errors are normal while the control plane is away.
func repeat(ctx context.Context, do func(context.Context) error) {
	for ctx.Err() == nil {
		attempt, cancel := context.WithTimeout(ctx, kubeletRenewal)
		_ = do(attempt)
		cancel()
		pause(ctx, time.Second)
	}
}

func (d *Driver) reachesAPI(n *node) bool {
	d.routing.mu.Lock()
	defer d.routing.mu.Unlock()
	return d.routing.routes.reaches(n.index)
}

// reportNode renews the Lease of a node. If Kubernetes has given the node up, it and its pods become ready again.
func (d *Driver) reportNode(ctx context.Context, n *node) error {
	if err := d.renewNodeLease(ctx, n); err != nil {
		return err
	}
	object, err := d.kube.CoreV1().Nodes().Get(ctx, n.name, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("read Node %s: %w", n.name, err)
	}
	givenUp := slices.ContainsFunc(object.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionUnknown
	})
	if !givenUp {
		return nil
	}
	// The pods come first, so that the next attempt repeats all after an error.
	for _, p := range d.listPods() {
		if p.Node == n.name {
			err = errors.Join(err, d.writePodReady(ctx, p, p.Ready))
		}
	}
	if err != nil {
		return err
	}
	object.Status.Conditions = nodeConditions()
	if _, err := d.kube.CoreV1().Nodes().UpdateStatus(ctx, object, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("update status of Node %s: %w", n.name, err)
	}
	return nil
}

func (d *Driver) renewNodeLease(ctx context.Context, n *node) error {
	leases := d.kube.CoordinationV1().Leases(corev1.NamespaceNodeLease)
	now, seconds := metav1.NowMicro(), int32(kubeletLease)
	spec := coordinationv1.LeaseSpec{HolderIdentity: &n.name, LeaseDurationSeconds: &seconds, RenewTime: &now}
	lease, err := leases.Get(ctx, n.name, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		lease = &coordinationv1.Lease{Name: n.name, Spec: spec}
		_, err = leases.Create(ctx, lease, metav1.CreateOptions{})
	case err == nil:
		lease.Spec = spec
		_, err = leases.Update(ctx, lease, metav1.UpdateOptions{})
	}
	if err != nil {
		return fmt.Errorf("renew the Lease of node %s: %w", n.name, err)
	}
	return nil
}

// connectMembers lets programs reach the API servers by the Service kubernetes, and starts the kubelets' work.
func (d *Driver) connectMembers(ctx context.Context) error {
	if !d.config.stacked() {
		return nil
	}
	if err := d.remote.Configure(ctx, topology.Fabric, d.config.Families.KubernetesServiceNetwork()); err != nil {
		return err
	}
	d.stopKubelets = d.runKubelets()
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	for _, m := range d.members {
		for !d.isEndpoint(m) {
			if ctx.Err() != nil {
				return fmt.Errorf("%s is no endpoint of the Service kubernetes (log: %s): %w", m.api.name, m.api.log, ctx.Err())
			}
			pause(ctx, 100*time.Millisecond)
		}
	}
	return nil
}
