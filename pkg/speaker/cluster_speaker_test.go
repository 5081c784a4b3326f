package speaker

import (
	"context"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/client-go/kubernetes"

	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/kube"
)

// newClusterSpeaker returns a speaker of node n1 that uses clients in the same way as the programs in cmd.
// leases is the client for the Leases.
func newClusterSpeaker(
	t testing.TB, config Config, clients *kube.Clients, leases kubernetes.Interface,
	timing election.Timing,
) *Speaker {
	t.Helper()
	var speaker *Speaker
	notify := func() { speaker.Notify() }
	cluster, err := kube.NewCluster(clients, notify)
	if err != nil {
		t.Fatal(err)
	}
	config.Node, config.Cluster, config.Recorder = "n1", cluster, noEvents{}
	config.Elector = election.New(election.Config{
		Node: "n1", Namespace: "fairlead-system", Client: leases, Timing: timing,
		Clock: election.BootTime, Notify: notify, Transform: kube.StripManagedFields,
	})
	config.KeepVIPs = func(ctx context.Context, _ bool) bool { return !cluster.InMaintenance(ctx, "n1") }
	config.Metrics = NewMetrics(prometheus.NewRegistry())
	speaker = New(config)
	return speaker
}
