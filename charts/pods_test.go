package charts

import (
	"fmt"
	"testing"
)

func TestPodSettingsReachTheirPods(t *testing.T) {
	objects := mustRender(t, `
controller:
  priorityClassName: high
  strategy: {type: Recreate}
  env: [{name: GOGC, value: "80"}]
  podAnnotations: {team: net, prometheus.io/scrape: "false"}
  affinity: {nodeAffinity: {of: controller}}
speaker:
  priorityClassName: higher
  podLabels: {team: net, app.kubernetes.io/name: fairlead}
  initResources: {limits: {memory: 64Mi}}
  updateStrategy: {type: OnDelete}
  affinity: {nodeAffinity: {of: speaker}, podAntiAffinity: {of: speaker}}
relay:
  enabled: true
  env: [{name: GOGC, value: "90"}]
  updateStrategy: {rollingUpdate: {maxUnavailable: 2}}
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
		{speaker, []any{"metadata", "labels", "team"}, "net"},
		{relay, []any{"metadata", "labels", "team"}, "<nil>"},
		{speaker, []any{"spec", "initContainers", 0, "resources", "limits", "memory"}, "64Mi"},
		{controller, []any{"spec", "containers", 0, "env", 2}, "map[name:GOGC value:80]"},
		{relay, []any{"spec", "containers", 0, "env"}, "[map[name:GOGC value:90]]"},
	} {
		template := at(objects[test.workload], "spec", "template")
		if got := fmt.Sprint(at(template, test.path...)); got != test.want {
			t.Errorf("%s: %v is %s, want %s", test.workload, test.path, got, test.want)
		}
	}
	strategies := fmt.Sprint(at(objects[controller], "spec", "strategy"),
		at(objects[speaker], "spec", "updateStrategy"), at(objects[relay], "spec", "updateStrategy"))
	if want := "map[type:Recreate] map[type:OnDelete] map[rollingUpdate:map[maxUnavailable:2]]"; strategies != want {
		t.Errorf("the strategies are %s, want %s", strategies, want)
	}
}

func TestGOMEMLIMITFollowsTheMemoryLimit(t *testing.T) {
	for values, want := range map[string]string{
		"controller: {resources: {limits: {memory: 1Gi}}}":     "[920MiB 768MiB]",
		"speaker: {resources: {limits: {memory: 4Gi}}}":        "[460MiB 3072MiB]",
		"speaker: {resources: {limits: {memory: 1.5Gi}}}":      "[460MiB 1152MiB]",
		"speaker: {resources: {limits: {memory: 500M}}}":       "[460MiB 357MiB]",
		"speaker: {resources: {limits: {memory: 2147483648}}}": "[460MiB 1536MiB]",
		"speaker: {resources: {limits: {cpu: 1}}}":             "[460MiB 768MiB]",
		"speaker: {resources: {requests: {memory: 2Gi}}}":      "[460MiB 768MiB]",

		"speaker: {resources: {limits: {memory: 4Gi}}, env: [{name: GOMEMLIMIT, value: 1GiB}]}": "[460MiB 1GiB]",
	} {
		objects := mustRender(t, values)
		var limits []any
		for _, name := range []string{"Deployment fairlead-system/fairlead-controller", "DaemonSet fairlead-system/fairlead-speaker"} {
			for _, variable := range at(objects[name], "spec", "template", "spec", "containers", 0, "env").([]any) {
				if at(variable, "name") == "GOMEMLIMIT" {
					limits = append(limits, at(variable, "value"))
				}
			}
		}
		if got := fmt.Sprint(limits); got != want {
			t.Errorf("%s: controller and speaker have %s, want %s", values, got, want)
		}
	}
}
