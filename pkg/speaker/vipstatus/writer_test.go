package vipstatus

import (
	"errors"
	"testing"

	"k8s.io/apimachinery/pkg/runtime"
	corefake "k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/klog/v2"
	"k8s.io/klog/v2/ktesting"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	fairleadfake "github.com/fairlead/fairlead/pkg/generated/clientset/versioned/fake"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// TestAPIServerOutageLogsOneError expects a single log line, however many VIPs and attempts fail.
func TestAPIServerOutageLogsOneError(t *testing.T) {
	logger := ktesting.NewLogger(t, ktesting.NewConfig(ktesting.BufferLogs(true)))
	ctx := klog.NewContext(t.Context(), logger)
	var objects []runtime.Object
	for _, name := range []string{"192.0.2.1", "192.0.2.2", "192.0.2.3"} {
		objects = append(objects, &v1alpha1.VIP{Name: name})
	}
	fairlead := fairleadfake.NewSimpleClientset(objects...)
	fairlead.PrependReactor(
		"patch",
		"vips",
		func(clienttesting.Action) (bool, runtime.Object, error) {
			return true, nil, errors.New("the API server does not answer")
		},
	)
	clients := &kube.Clients{Core: corefake.NewSimpleClientset(), Fairlead: fairlead}
	cluster, err := kube.NewCluster(clients, func() {})
	if err != nil {
		t.Fatal(err)
	}
	if err := cluster.Start(ctx); err != nil {
		t.Fatal(err)
	}
	w := NewWriter(Config{Cluster: cluster, Report: func(string) kube.VIPReport {
		return kube.VIPReport{Node: "n1", Reason: reason.Announced.Code}
	}})
	for _, vip := range cluster.VIPs() {
		w.Queue(vip.Name)
	}
	for range 5 {
		if w.writeAll(ctx) {
			t.Fatal("statuses count as written although the API server is down")
		}
	}
	buffer, ok := logger.GetSink().(ktesting.Underlier)
	if !ok {
		t.Fatal("the test's logger keeps no lines")
	}
	lines := 0
	for _, entry := range buffer.GetBuffer().Data() {
		if entry.Err != nil {
			lines++
		}
	}
	if lines != 1 {
		t.Errorf("%d lines of errors, want 1:\n%s", lines, buffer.GetBuffer())
	}
}
