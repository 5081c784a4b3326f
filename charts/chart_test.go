// Package charts tests the Helm chart against its source, the manifests.
package charts

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	helmchart "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/kyaml/filesys"
	"sigs.k8s.io/yaml"
)

const image = "registry.example/fairlead:v1"

type object = map[string]any

// at returns the value at a path of an object. Numbers in a path are indices of lists.
func at(value any, path ...any) any {
	for _, key := range path {
		switch key := key.(type) {
		case string:
			fields, _ := value.(map[string]any)
			value = fields[key]
		case int:
			list, _ := value.([]any)
			if key >= len(list) {
				return nil
			}
			value = list[key]
		}
	}
	return value
}

// byName reads YAML documents.
func byName(t *testing.T, text string) map[string]object {
	t.Helper()
	objects := map[string]object{}
	for _, document := range regexp.MustCompile(`(?m)^---$`).Split(text, -1) {
		var o object
		if err := yaml.Unmarshal([]byte(document), &o); err != nil {
			t.Fatalf("%v in\n%s", err, document)
		}
		if len(o) == 0 {
			continue
		}
		name := fmt.Sprint(o["kind"], " ", at(o, "metadata", "namespace"), "/", at(o, "metadata", "name"))
		if events := at(o, "metadata", "annotations", "helm.sh/hook"); events != nil {
			name += fmt.Sprint(" at ", events)
		}
		if objects[name] != nil {
			t.Errorf("two objects are %s", name)
		}
		objects[name] = o
	}
	return objects
}

// render returns the objects of helm template. kinds already exist in the cluster.
func render(t *testing.T, values string, kinds ...string) (map[string]object, error) {
	t.Helper()
	return renderWith(t, withoutCluster, "fairlead-system", values, kinds...)
}

// renderer is withoutCluster, or the same with a cluster.
type renderer func(*helmchart.Chart, common.Values) (map[string]string, error)

func withoutCluster(chart *helmchart.Chart, values common.Values) (map[string]string, error) {
	return engine.Render(chart, values)
}

func renderWith(t *testing.T, render renderer, namespace, values string, kinds ...string) (map[string]object, error) {
	t.Helper()
	chart, err := loader.Load("fairlead")
	if err != nil {
		t.Fatal(err)
	}
	read, err := common.ReadValues([]byte(values))
	if err != nil {
		t.Fatal(err)
	}
	capabilities := common.DefaultCapabilities.Copy()
	capabilities.APIVersions = append(slices.Clone(capabilities.APIVersions), kinds...)
	all, err := util.ToRenderValues(chart, read, common.ReleaseOptions{Name: "fairlead", Namespace: namespace}, capabilities)
	if err != nil {
		return nil, err
	}
	files, err := render(chart, all)
	if err != nil {
		return nil, err
	}
	var documents []string
	for path, text := range files {
		if !strings.HasSuffix(path, "NOTES.txt") {
			documents = append(documents, text)
		}
	}
	return byName(t, strings.Join(documents, "\n---\n")), nil
}

func mustRender(t *testing.T, values string, kinds ...string) map[string]object {
	t.Helper()
	objects, err := render(t, "image: "+image+"\n"+values, kinds...)
	if err != nil {
		t.Fatal(err)
	}
	return objects
}

// build returns the objects of kubectl apply -k.
func build(t *testing.T, dir string) map[string]object {
	t.Helper()
	resources, err := krusty.MakeKustomizer(krusty.MakeDefaultOptions()).Run(filesys.MakeFsOnDisk(), filepath.Join("..", dir))
	if err != nil {
		t.Fatal(err)
	}
	text, err := resources.AsYaml()
	if err != nil {
		t.Fatal(err)
	}
	return byName(t, string(text))
}

// containers returns the containers of a workload, init containers first.
func containers(o object) []object {
	var all []object
	for _, kind := range []string{"initContainers", "containers"} {
		list, _ := at(o, "spec", "template", "spec", kind).([]any)
		for _, c := range list {
			all = append(all, c.(object))
		}
	}
	return all
}

const openshift = "security.openshift.io/v1"

// TestChartMatchesTheManifests compares the chart with each kustomization.
func TestChartMatchesTheManifests(t *testing.T) {
	for dir, chart := range map[string]struct {
		values string
		kinds  []string
	}{
		".":          {},
		"isolated":   {values: "placement: isolated"},
		"monitoring": {values: "monitoring: {remoteMetrics: true}"},
		"talos":      {values: "speaker: {modulesAtBoot: true}"},
		"openshift":  {kinds: []string{openshift}},
		"tenants":    {values: "tenantPolicy: true"},
		"relay":      {values: "relay: {enabled: true}"},
	} {
		t.Run(dir, func(t *testing.T) {
			want, got := build(t, filepath.Join("manifests", dir)), mustRender(t, chart.values, chart.kinds...)
			if dir == "tenants" || dir == "relay" { // for use with the others
				maps.Copy(want, build(t, "manifests"))
			}
			delete(want, "Namespace <nil>/fairlead-system") // the chart installs into an existing namespace
			compare(t, want, got)
		})
	}
}

// compare compares the objects of the manifests with those of the chart.
func compare(t *testing.T, want, got map[string]object) {
	t.Helper()
	for name, o := range want {
		for _, c := range containers(o) {
			c["image"] = image
		}
		have := got[name]
		delete(got, name)
		if have == nil {
			t.Errorf("the chart lacks %s", name)
			continue
		}
		for _, o := range []object{have, o} {
			metadata := o["metadata"].(object)
			labels, _ := metadata["labels"].(object)
			delete(labels, "app.kubernetes.io/managed-by")
			delete(labels, "helm.sh/chart")
			if len(labels) == 0 {
				delete(metadata, "labels")
			}
			if annotations, ok := metadata["annotations"].(object); ok {
				delete(annotations, "helm.sh/resource-policy")
			}
		}
		if !reflect.DeepEqual(have, o) {
			a, _ := yaml.Marshal(have)
			b, _ := yaml.Marshal(o)
			t.Errorf("%s of the chart is\n%s\nand of the manifests\n%s", name, a, b)
		}
	}
	for name := range got {
		t.Errorf("only the chart has %s", name)
	}
}

// TestHeartbeatsHaveTheirOwnPriority expects the FlowSchema to cover what a speaker's role allows with Leases.
func TestHeartbeatsHaveTheirOwnPriority(t *testing.T) {
	objects := mustRender(t, "")
	rule := at(objects["FlowSchema <nil>/fairlead-leases"], "spec", "rules", 0)
	for i, account := range []string{"fairlead-speaker", "fairlead-controller"} {
		subject := at(rule, "subjects", i, "serviceAccount")
		if objects[fmt.Sprintf("ServiceAccount %v/%v", at(subject, "namespace"), at(subject, "name"))] == nil ||
			at(subject, "name") != account {
			t.Errorf("the FlowSchema names service account %v, want %s", subject, account)
		}
	}
	verbs, _ := at(rule, "resourceRules", 0, "verbs").([]any)
	allowed, _ := at(objects["Role fairlead-system/fairlead-speaker"], "rules", 0, "verbs").([]any)
	for _, verb := range allowed {
		// A list of Leases waits with other lists.
		if long := verb == "list" || verb == "watch"; long == slices.Contains(verbs, verb) {
			t.Errorf("the FlowSchema has verbs %v; %s is missing or too much", verbs, verb)
		}
	}
}

func TestChartValuesReachTheObjects(t *testing.T) {
	const controller, speaker = "Deployment fairlead-system/fairlead-controller", "DaemonSet fairlead-system/fairlead-speaker"
	for _, test := range []struct {
		values, object string
		path           []any
		want           string
	}{
		{"classless: false", controller, []any{"spec", "template", "spec", "containers", 0, "args"}, "--classless=false"},
		{"loadBalancerClass: a/b", controller, []any{"spec", "template", "spec", "containers", 0, "args"}, "--load-balancer-class=a/b"},
		{"controller: {replicas: 3}", controller, []any{"spec", "replicas"}, "3"},
		{"controller: {resources: {limits: {memory: 1Gi}}}", controller, []any{"spec", "template", "spec", "containers", 0, "resources"},
			"map[limits:map[memory:1Gi]]"},
		{"speaker: {nodeSelector: {edge: yes-please}}", speaker, []any{"spec", "template", "spec", "nodeSelector"}, "map[edge:yes-please kubernetes.io/os:linux]"},
		{"speaker: {tolerations: []}", speaker, []any{"spec", "template", "spec", "tolerations", 0, "operator"}, "Exists"},
		{"speaker: {tolerations: [{key: a}]}", speaker, []any{"spec", "template", "spec", "tolerations"}, "[map[key:a]]"},
		{"speaker: {extraArgs: [--on-stop=HandOver]}", speaker, []any{"spec", "template", "spec", "containers", 0, "args"}, "--on-stop=HandOver"},
		{"monitoring: {traffic: backends}", speaker, []any{"spec", "template", "spec", "containers", 0, "args"}, "--traffic-metrics=backends"},
		{"monitoring: {traffic: off}", speaker, []any{"spec", "template", "spec", "containers", 0, "args"}, "--traffic-metrics=off"},
		{"speaker: {modulesAtBoot: true}", speaker, []any{"spec", "template", "spec", "initContainers"}, "<nil>"},
		{"speaker: {seLinuxType: own_t}", speaker, []any{"spec", "template", "spec", "securityContext", "seLinuxOptions", "type"}, "own_t"},
		{"speaker: {}", speaker, []any{"spec", "template", "spec", "securityContext", "seLinuxOptions", "type"}, "spc_t"},
		{"imagePullSecrets: [{name: s}]", speaker, []any{"spec", "template", "spec", "imagePullSecrets", 0, "name"}, "s"},
		{"pools: {lan: {addresses: [192.0.2.1]}}", "VIPPool <nil>/lan", []any{"spec", "addresses", 0}, "192.0.2.1"},
		{`pools: {"010": {addresses: [192.0.2.1]}}`, "VIPPool <nil>/010", []any{"spec", "addresses", 0}, "192.0.2.1"},
		{"pools: {edge: {addresses: [192.0.2.0/24], aggregate: {ipv4Length: 24}}}", "VIPPool <nil>/edge", []any{"spec", "aggregate", "ipv4Length"}, "24"},
		{"bgpPeers: {core: {localASN: 4200000000, gracefulRestart: false}}", "BGPPeer <nil>/core", []any{"spec", "gracefulRestart"}, "false"},
		{"bgpPeers: {core: {localASN: 64512}}", "BGPPeer <nil>/core", []any{"spec", "localASN"}, "64512"},
		{"podDisruptionBudget: true", "PodDisruptionBudget fairlead-system/fairlead-controller", []any{"spec", "maxUnavailable"}, "1"},
		{"networkPolicy: true", "NetworkPolicy fairlead-system/fairlead-controller", []any{"spec", "ingress", 0, "ports", 0, "port"}, "metrics"},
		{"monitoring: {podMonitor: true, labels: {release: p}}", "PodMonitor fairlead-system/fairlead", []any{"metadata", "labels", "release"}, "p"},
		{"monitoring: {podMonitor: true}", speaker, []any{"spec", "template", "spec", "containers", 0, "args"}, "--remote-metrics=true"},
		{"monitoring: {podMonitor: true}", controller, []any{"spec", "template", "spec", "containers", 0, "args"}, "--remote-metrics=true"},
		{"monitoring: {rules: true}", "PrometheusRule fairlead-system/fairlead", []any{"spec", "groups", 0, "rules", 0, "alert"}, "FairleadNoSpeakers"},
		{"monitoring: {dashboard: true}", "ConfigMap fairlead-system/fairlead-dashboard", []any{"data", "fairlead.json"}, `"title": "Fairlead"`},
	} {
		t.Run(test.values, func(t *testing.T) {
			o := mustRender(t, test.values)[test.object]
			if got := fmt.Sprint(at(o, test.path...)); !strings.Contains(got, test.want) {
				t.Errorf("%v of %s is %s, want %s", test.path, test.object, got, test.want)
			}
		})
	}
	if objects := mustRender(t, "crds: false"); len(objects) == 0 || objects["CustomResourceDefinition <nil>/vips.fairlead.dev"] != nil {
		t.Error("crds: false installs CRDs")
	}
}

// On OpenShift the chart needs no values: a fixed user and SELinux's usual type keep pods from starting.
func TestChartAdaptsToOpenShift(t *testing.T) {
	objects := mustRender(t, "", openshift)
	for name, want := range map[string]string{
		"Deployment fairlead-system/fairlead-controller": "map[runAsNonRoot:true seccompProfile:map[type:RuntimeDefault]]",
		"DaemonSet fairlead-system/fairlead-speaker":     "map[seLinuxOptions:map[type:spc_t] seccompProfile:map[type:RuntimeDefault]]",
	} {
		if got := fmt.Sprint(at(objects[name], "spec", "template", "spec", "securityContext")); got != want {
			t.Errorf("%s has security context %s, want %s", name, got, want)
		}
	}
}

func TestInvalidChartValuesAreRefused(t *testing.T) {
	for values, says := range map[string]string{
		"image: a/b:c\nplacement: elsewhere":     "placement",
		"image: a/b:c\nspeakr: {}":               "speakr",
		"image: a/b:c\npools: {lan: {range: a}}": "addresses",
		"image: a/b:c\nbgpPeers: {a: {asn: 1}}":  "localASN",

		"image: {repository: a/b, tga: c}":                                        "tga",
		"image: {repository: a/b, tag: 1.10}":                                     "tag",
		"image: {repository: a/b, digest: v1}":                                    "digest",
		"image: a/b:c\nrelay: {env: [{name: A, vaule: b}]}":                       "vaule",
		"image: a/b:c\nspeaker: {podLabels: {app.kubernetes.io/name: lb}}":        "speaker.podLabels sets app.kubernetes.io/name",
		"image: a/b:c\nspeaker: {updateStrategy: {rollingUpdate: {maxSurge: 1}}}": "maxSurge",
	} {
		if _, err := render(t, values); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%q: %v, want %q", values, err, says)
		}
	}
}

// No two objects may get one name if the release is in kube-system.
func TestChartFitsIntoKubeSystem(t *testing.T) {
	values := "image: " + image + "\nrelay: {enabled: true}\ntenantPolicy: true"
	objects, err := renderWith(t, withoutCluster, "kube-system", values, openshift)
	if usual := mustRender(t, "relay: {enabled: true}\ntenantPolicy: true", openshift); err != nil || len(objects) != len(usual) {
		t.Errorf("kube-system gets %d of %d objects, error %v", len(objects), len(usual), err)
	}
}

// TestContainerSettingsAreSafe expects three things: kubectl describe pod shows why a container
// failed, nobody else can publish the images, and no probe kills a slow speaker.
func TestContainerSettingsAreSafe(t *testing.T) {
	for _, dir := range []string{"manifests", "manifests/isolated", "manifests/talos", "manifests/openshift"} {
		for name, o := range build(t, dir) {
			for _, c := range containers(o) {
				if c["terminationMessagePolicy"] != "FallbackToLogsOnError" {
					t.Errorf("%s: kubectl describe pod does not say why container %s of %s fails", dir, c["name"], name)
				}
				if text, _ := c["image"].(string); !strings.HasPrefix(text, "registry.invalid/fairlead:") {
					t.Errorf("%s: container %s of %s runs image %s, which anybody might publish", dir, c["name"], name, text)
				}
				if c["livenessProbe"] != nil && (c["name"] == "speaker" || c["startupProbe"] == nil) {
					t.Errorf("%s: container %s of %s may be killed for being slow", dir, c["name"], name)
				}
			}
		}
	}
}

// TestMonitoringUsesOnlyExistingMetrics looks for each metric of the alerts and of the dashboard in
// the programs' source.
func TestMonitoringUsesOnlyExistingMetrics(t *testing.T) {
	var source strings.Builder
	err := filepath.WalkDir("../pkg", func(path string, _ os.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		source.Write(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"fairlead/monitoring/alerts.yaml", "fairlead/monitoring/dashboard.json"} {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		metrics := regexp.MustCompile(`fairlead_[a-z_]+`).FindAllString(string(text), -1)
		if len(metrics) < 5 {
			t.Errorf("%s has metrics %v only", path, metrics)
		}
		for _, metric := range metrics {
			if !strings.Contains(source.String(), `"`+metric+`"`) {
				t.Errorf("%s: no program has metric %s", path, metric)
			}
		}
	}
}

func TestTheVersionThatFluxGivesMakesAValidLabel(t *testing.T) {
	likeFlux := func(chart *helmchart.Chart, values common.Values) (map[string]string, error) {
		chart.Metadata.Version = "0.1.0+0123456789ab"
		return engine.Render(chart, values)
	}
	objects, err := renderWith(t, likeFlux, "lb", "image: "+image)
	label := at(objects["DaemonSet lb/fairlead-speaker"], "metadata", "labels", "helm.sh/chart")
	if err != nil || label != "fairlead-0.1.0_0123456789ab" {
		t.Errorf("label %v, error %v", label, err)
	}
}
