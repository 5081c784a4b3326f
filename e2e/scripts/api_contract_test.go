package scripts

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	leasesv1 "k8s.io/client-go/kubernetes/typed/coordination/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
)

// contractTest is one test against an API server, with a Lease of its own.
type contractTest struct {
	*testing.T
	leases       leasesv1.LeaseInterface
	setFull      func(bool)
	initialLease *coordinationv1.Lease
}

func (c contractTest) write(from *coordinationv1.Lease, label string) (*coordinationv1.Lease, error) {
	lease := from.DeepCopy()
	lease.Labels["state"] = label
	return c.leases.Update(c.Context(), lease, metav1.UpdateOptions{})
}

func (c contractTest) expect(holds bool, got any) {
	c.Helper()
	if !holds {
		c.Errorf("got %v", got)
	}
}

// expectEvents watches from the Lease's first version.
func (c contractTest) expectEvents(selector string, want ...string) {
	c.Helper()
	w := must(c.leases.Watch(c.Context(), metav1.ListOptions{
		ResourceVersion: c.initialLease.ResourceVersion, FieldSelector: "metadata.name=" + c.initialLease.Name, LabelSelector: selector,
	}))
	defer w.Stop()
	var got []string
	for range want {
		select {
		case event := <-w.ResultChan():
			got = append(got, string(event.Type))
		case <-time.After(time.Minute):
		}
	}
	c.expect(slices.Equal(got, want), got)
}

func isFull(err error) bool { return strings.Contains(fmt.Sprint(err), "database space exceeded") }

// contracts are what Fairlead relies on, so the fake must do it as the real API server does.
var contracts = map[string]func(contractTest){
	"equal-write-keeps-the-version": func(c contractTest) {
		again := must(c.write(c.initialLease, "a"))
		c.expect(again.ResourceVersion == c.initialLease.ResourceVersion, again)
	},
	"old-version-conflicts": func(c contractTest) {
		must(c.write(c.initialLease, "b"))
		_, err := c.write(c.initialLease, "b")
		c.expect(apierrors.IsConflict(err), err)
		err = c.leases.Delete(c.Context(), c.initialLease.Name, *metav1.NewRVDeletionPrecondition(c.initialLease.ResourceVersion))
		c.expect(apierrors.IsConflict(err), err)
	},
	"full-store-refuses-only-changes": func(c contractTest) {
		c.setFull(true)
		defer c.setFull(false)
		_, err := c.write(c.initialLease, "b")
		c.expect(isFull(err), err)
		_, err = c.leases.Create(c.Context(), &coordinationv1.Lease{Name: c.initialLease.Name}, metav1.CreateOptions{})
		c.expect(isFull(err), err)
		_, err = c.write(c.initialLease, "a")
		c.expect(err == nil, err)
		_, err = c.leases.Get(c.Context(), c.initialLease.Name, metav1.GetOptions{})
		c.expect(err == nil, err)
		err = c.leases.Delete(c.Context(), c.initialLease.Name, metav1.DeleteOptions{})
		c.expect(err == nil, err)
	},
	"watch-resumes": func(c contractTest) {
		must(c.write(must(c.write(c.initialLease, "b")), "b"))
		mustSucceed(c.leases.Delete(c.Context(), c.initialLease.Name, metav1.DeleteOptions{}))
		c.expectEvents("", "MODIFIED", "DELETED")
	},
	"watch-follows-labels": func(c contractTest) {
		must(c.write(must(c.write(c.initialLease, "b")), "a"))
		c.expectEvents("state=a", "DELETED", "ADDED")
	},
}

func checkContract(t *testing.T, name string, client kubernetes.Interface, setFull func(bool)) {
	c := contractTest{T: t, leases: client.CoordinationV1().Leases("default"), setFull: setFull}
	lease := &coordinationv1.Lease{Name: name, Labels: map[string]string{"state": "a"}}
	c.initialLease = must(c.leases.Create(t.Context(), lease, metav1.CreateOptions{}))
	contracts[name](c)
}

func TestTheFakeAPIServer(t *testing.T) {
	for name := range contracts {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p, _ := newWorld(t.Context()).spawn(administrator, nil)
				checkContract(t, name, p.clients().Core, p.store.full.Store)
			})
		})
	}
}

func TestTheRealAPIServer(t *testing.T) {
	if os.Getenv("FAIRLEAD_E2E") == "" {
		t.Skip("make test-api-server runs it in a lab")
	}
	lab := must(cluster.NewLab())
	setFull := func(full bool) {
		fault := cluster.FreeStore
		if full {
			fault = cluster.FullStore
		}
		mustSucceed(lab.Fault(t.Context(), fault, ""))
	}
	for name := range contracts {
		t.Run(name, func(t *testing.T) {
			checkContract(t, name, kubernetes.NewForConfigOrDie(must(lab.Kubeconfig())), setFull)
		})
	}
}
