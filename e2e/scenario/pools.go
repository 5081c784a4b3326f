package scenario

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// CreatePool creates a VIPPool.
func (s *Scenario) CreatePool(
	ctx context.Context, name string, addresses ...string,
) (*v1alpha1.VIPPool, error) {
	return s.Fairlead.FairleadV1alpha1().VIPPools().Create(ctx, newPool(name, addresses),
		metav1.CreateOptions{})
}

func newPool(name string, addresses []string) *v1alpha1.VIPPool {
	pool := &v1alpha1.VIPPool{Name: name}
	pool.Spec.ReuseDelaySeconds = new(int32) // see Gone
	for _, text := range addresses {
		pool.Spec.Addresses = append(pool.Spec.Addresses, v1alpha1.AddressRange(text))
	}
	return pool
}

// NamedPool creates a VIPPool that ends with the test. change may modify the pool, or be nil.
func (s *Scenario) NamedPool(
	t testing.TB, name string, change func(*v1alpha1.VIPPool), addresses ...string,
) {
	t.Helper()
	pool := newPool(name, addresses)
	if change != nil {
		change(pool)
	}
	pools := s.Fairlead.FairleadV1alpha1().VIPPools()
	_, err := pools.Create(t.Context(), pool, metav1.CreateOptions{})
	Must(t, err)
	t.Cleanup(func() {
		Must(t, pools.Delete(context.Background(), name, metav1.DeleteOptions{}))
	})
}

// ChangePool modifies a VIPPool. It tries again if the controller has written the status meanwhile.
func (s *Scenario) ChangePool(
	ctx context.Context, name string, change func(*v1alpha1.VIPPoolSpec),
) error {
	pools := s.Fairlead.FairleadV1alpha1().VIPPools()
	for {
		pool, err := pools.Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		change(&pool.Spec)
		_, err = pools.Update(ctx, pool, metav1.UpdateOptions{})
		if !apierrors.IsConflict(err) {
			return err
		}
	}
}

// poolCount numbers the pools of TemporaryPool.
var poolCount atomic.Int32

// TemporaryPool creates a VIPPool with 16 IPv4 and 16 IPv6 addresses. The pool ends with the test.
// Each call uses new addresses, so no test meets the remains of an earlier test.
func (s *Scenario) TemporaryPool(
	t testing.TB, change ...func(*v1alpha1.VIPPoolSpec),
) (name string) {
	t.Helper()
	number := poolCount.Add(1)
	name = fmt.Sprintf("pool-%d", number)
	s.NamedPool(t, name, func(pool *v1alpha1.VIPPool) {
		for _, apply := range change {
			apply(&pool.Spec)
		}
	}, fmt.Sprintf("10.87.%d.16/28", 10+number), fmt.Sprintf("fd87::%d:10/124", 10+number))
	return name
}

// NodesNamed selects nodes by name.
func NodesNamed(names ...string) *metav1.LabelSelector {
	return &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{
		{Key: corev1.LabelHostname, Operator: metav1.LabelSelectorOpIn, Values: names},
	}}
}

// OnNodes makes only the named nodes candidates for the VIPs of a pool.
func OnNodes(names ...string) func(*v1alpha1.VIPPoolSpec) {
	return func(spec *v1alpha1.VIPPoolSpec) { spec.NodeSelector = NodesNamed(names...) }
}
