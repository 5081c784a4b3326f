package charts

import (
	"fmt"
	"testing"
)

func TestPodSettingsReachTheirPods(t *testing.T) {
	objects := mustRender(t, `
controller:
  priorityClassName: high
  podAnnotations: {team: net, prometheus.io/scrape: "false"}
  affinity: {nodeAffinity: {of: controller}}
speaker:
  priorityClassName: higher
  affinity: {nodeAffinity: {of: speaker}, podAntiAffinity: {of: speaker}}
relay:
  enabled: true
  podAnnotations: {team: web}
`)
	const controller, speaker, relay = "Deployment fairlead-system/fairlead-controller",
		"DaemonSet fairlead-system/fairlead-speaker", "DaemonSet fairlead-system/fairlead-relay"
	for _, test := range []struct {
		workload string
		path     []any
		want     string
	}{
		{controller, []any{"spec", "priorityClassName"}, "high"},
		{controller, []any{"metadata", "annotations"}, "map[prometheus.io/port:7474 prometheus.io/scrape:false team:net]"},
		{controller, []any{"spec", "affinity", "nodeAffinity", "of"}, "controller"},
		{controller, []any{"spec", "affinity", "podAntiAffinity", "preferredDuringSchedulingIgnoredDuringExecution", 0, "weight"}, "100"},
		{speaker, []any{"spec", "priorityClassName"}, "higher"},
		{speaker, []any{"spec", "affinity", "podAntiAffinity", "of"}, "speaker"},
		{speaker, []any{"metadata", "annotations", "team"}, "<nil>"},
		{relay, []any{"spec", "priorityClassName"}, "higher"},
		{relay, []any{"spec", "affinity"}, "map[nodeAffinity:map[of:speaker]]"},
		{relay, []any{"metadata", "annotations", "team"}, "web"},
	} {
		template := at(objects[test.workload], "spec", "template")
		if got := fmt.Sprint(at(template, test.path...)); got != test.want {
			t.Errorf("%s: %v is %s, want %s", test.workload, test.path, got, test.want)
		}
	}
}
