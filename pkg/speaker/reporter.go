package speaker

import (
	"context"
	"net/netip"
	"reflect"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/speaker/vipstatus"
)

// reporter turns the changes of the table into events and statuses. Only the reconcile goroutine uses it, apart from recheck.
type reporter struct {
	config   Config
	find     func(vip string) *row
	statuses *vipstatus.Writer

	// Each warning makes one event.
	mistakenVIP     netip.Addr              // see warnOfKubelet
	hostPortBlocked map[model.Frontend]bool // see warnOfHostPorts
	warnedOfCalico  bool
}

func newReporter(config Config, find func(string) *row) *reporter {
	statuses := vipstatus.NewWriter(vipstatus.Config{
		Cluster: config.Cluster, Recorder: config.Recorder, Busy: config.Elector.Busy,
		Report: func(vip string) kube.VIPReport { return find(vip).status(config.Node) },
	})
	return &reporter{config: config, find: find, statuses: statuses}
}

// run writes statuses until the context ends.
func (r *reporter) run(ctx context.Context) { r.statuses.Run(ctx) }

// report makes the events of the changed rows, and queues their statuses.
func (r *reporter) report(changed changes) {
	node := r.config.Node
	for _, c := range changed {
		was, now := c.was, c.now
		if text := now.warning(); text != "" && text != was.warning() {
			r.config.Recorder.Event(now.vip, corev1.EventTypeWarning, v1alpha1.VIPReasonFailed, "node "+node+": "+text)
		}
		r.reportUnanswered(c)
		if !now.reports {
			continue
		}
		status := now.status(node)
		if !now.admitted() && (!was.reports || was.verdict != now.verdict) {
			r.config.Recorder.Event(now.vip, corev1.EventTypeWarning, status.Reason, now.verdict.In(r.config.Wording).String())
		}
		restored := was.vip != nil && kube.WentBack(was.vip, now.vip)
		if restored || !reflect.DeepEqual(status, was.status(node)) || !statusMatches(now.vip, status) {
			r.statuses.Queue(now.vip.Name)
		}
	}
}

// recheck queues the status of a VIP that this node announces, if it names another node. In a split brain the node that
// yields may have written last. Any goroutine may call recheck.
func (r *reporter) recheck(name string) {
	if row := r.find(name); row.bound == "" || !row.reports {
		return
	}
	if vip := r.config.Cluster.VIP(name); vip != nil && vip.Status.Node != "" && vip.Status.Node != r.config.Node {
		r.statuses.Queue(name)
	}
}

// statusMatches reports whether the watched status already has the report's holder, backends, and
// Services without a backend.
func statusMatches(vip *v1alpha1.VIP, report kube.VIPReport) bool {
	sameBackends := vip.Status.Backends == report.Backends && vip.Status.Unserved == report.Unserved
	return vip.Status.Node == report.Node && sameBackends && reason.RemarksOf(vip).String() == report.Remarks.String()
}
