package main

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"

	"github.com/fairlead/fairlead/pkg/kube"
)

func TestStatusWaitsAndTellsByItsExitStatus(t *testing.T) {
	forbidden := apierrors.NewForbidden(corev1.Resource("pods"), "", errors.New("no"))
	undefined := apierrors.NewNotFound(corev1.Resource("vips"), "")
	for name, test := range map[string]struct {
		resource string
		err      error
		failures int
		args     []string
		status   int
		took     time.Duration
		text     string
	}{
		"all is well":         {args: []string{"-o", "json"}, text: `"healthy": true`},
		"nothing is there":    {"vips", undefined, 1, nil, statusUnhealthy, 0, "Fairlead is not installed"},
		"a right is missing":  {"pods", forbidden, 9, []string{"--wait"}, statusError, 0, "pods is forbidden: no. The fairlead-on-call roles"},
		"Fairlead comes late": {"vips", undefined, 2, []string{"--wait"}, 0, 2 * pollInterval, "reports no problem"},
		"the server is late":  {"services", errors.New("refused"), 1, []string{"--wait"}, 0, pollInterval, "reports no problem"},
		"Fairlead never comes": {"vips", undefined, 99, []string{"--wait", "--timeout=3s"}, statusUnhealthy,
			3 * time.Second, "not installed"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeCluster()
			if err := errors.Join(f.core.Tracker().Add(lease("fairlead-controller", "", "c1")),
				f.core.Tracker().Delete(corev1.SchemeGroupVersion.WithResource("services"), "shop", "poor")); err != nil {
				t.Fatal(err)
			}
			fail := func(clienttesting.Action) (bool, runtime.Object, error) {
				test.failures--
				return test.failures >= 0, nil, test.err
			}
			f.core.PrependReactor("list", test.resource, fail)
			f.fairlead.PrependReactor("list", test.resource, fail)
			started := time.Now()
			out, status, err := f.run(t, append([]string{"status"}, test.args...)...)
			if took := time.Since(started); status != test.status || took != test.took || !strings.Contains(out, test.text) {
				t.Errorf("%s: status %d after %s, error %v, output\n%s", name, status, took, err, out)
			}
		})
	}
}

func TestAllCommandsNameTheClassOfAPendingService(t *testing.T) {
	for _, args := range [][]string{{"why", "shop/stray"}, {"test", "shop/stray"}, {"status"}} {
		f := newFakeCluster()
		if err := f.core.Tracker().Add(&corev1.Service{
			Namespace: "shop", Name: "stray",
			Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer, LoadBalancerClass: new("metallb")},
		}); err != nil {
			t.Fatal(err)
		}
		out, _, err := f.run(t, args...)
		if !strings.Contains(fmt.Sprint(out, err), `spec.loadBalancerClass is "metallb"`) {
			t.Errorf("%s: error %v, output\n%s", args[0], err, out)
		}
	}
}

func TestOnlyIgnoreServicesPassesAServiceWithoutAnAddress(t *testing.T) {
	for flag, want := range map[string]int{"--all": statusUnhealthy, "--ignore-services": 0} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeCluster()
			if err := f.core.Tracker().Add(lease("fairlead-controller", "", "c1")); err != nil {
				t.Fatal(err)
			}
			out, status, err := f.run(t, "status", "--wait", "--timeout=2s", flag)
			if status != want || !strings.Contains(out, "shop/poor: The Service has no external IP") {
				t.Errorf("%s: status %d, error %v, output\n%s", flag, status, err, out)
			}
		})
	}
}

func TestStatusSaysWhatItWaitsFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster()
		cmd := command(&connection{clients: &kube.Clients{Core: f.core, Fairlead: f.fairlead}})
		var progress strings.Builder
		cmd.SetOut(io.Discard)
		cmd.SetErr(&progress)
		cmd.SetArgs([]string{"status", "--wait", "--timeout=2s"})
		if err := cmd.Execute(); err == nil || !strings.Contains(progress.String(), "has no Deployment fairlead-controller") {
			t.Errorf("error %v, progress %q", err, &progress)
		}
	})
}
