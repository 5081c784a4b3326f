package traffic

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/klog/v2"
)

func TestMetricsShowTheFillOfTheTables(t *testing.T) {
	k := newFakeKernel(web)
	k.fill = 85
	k.losses = 7
	k.count(k.backend(1).Addr, request)
	k.observeInterval(request, keptOpen)
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(NewTablesCollector(k, klog.Background()))
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string][]float64{}
	for _, family := range families {
		name := strings.TrimPrefix(family.GetName(), "fairlead_speaker_")
		for _, metric := range family.GetMetric() {
			got[name] = append(got[name], metric.GetGauge().GetValue()+metric.GetCounter().GetValue())
		}
	}
	if ratio := got["ipvs_memory_ratio"]; len(ratio) != 1 || ratio[0] <= 0 || ratio[0] > 0.001 {
		t.Errorf("three connections take %v of the memory", ratio)
	}
	delete(got, "ipvs_memory_ratio")
	want := map[string][]float64{
		"conntrack_entries": {85}, "conntrack_limit": {conntrackLimit}, "conntrack_insert_failures_total": {7}, "ipvs_connections": {1, 2},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("metrics (-want +got):\n%s", diff)
	}
}
