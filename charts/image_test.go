package charts

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	helmchart "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	chartutil "helm.sh/helm/v4/pkg/chart/v2/util"
	"helm.sh/helm/v4/pkg/engine"
)

var digest = "sha256:" + strings.Repeat("a", 64)

func wantImage(t *testing.T, chart renderer, values, want string) {
	t.Helper()
	objects, err := renderWith(t, chart, "fairlead-system", values)
	if err != nil {
		t.Fatal(err)
	}
	for name, o := range objects {
		for _, c := range containers(o) {
			if c["image"] != want {
				t.Errorf("container %s of %s has image %s, want %s", c["name"], name, c["image"], want)
			}
		}
	}
}

func TestTheImageMayHaveParts(t *testing.T) {
	metadata, err := chartutil.LoadChartfile("fairlead/Chart.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for parts, want := range map[string]string{
		"":                                     "a/b:" + metadata.AppVersion,
		"tag: v2":                              "a/b:v2",
		"digest: " + digest:                    "a/b@" + digest,
		"tag: v2, digest: " + digest:           "a/b:v2@" + digest,
		"tag: v2@sha256:bb, digest: " + digest: "a/b:v2@" + digest,
	} {
		wantImage(t, withoutCluster, "image: {repository: a/b, "+parts+"}", want)
	}
}

// packagedChart returns a renderer for the chart as make dist packages it, and the default values of that chart.
func packagedChart(t *testing.T, image string) (renderer, string) {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("fairlead")); err != nil {
		t.Fatal(err)
	}
	values, err := exec.Command("sh", "-c", `../packaging/chart-image.sh "$0" "$1" <fairlead/values.yaml`, image, dir).Output()
	if err != nil {
		t.Fatal(err)
	}
	chart, err := loader.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	return func(_ *helmchart.Chart, values common.Values) (map[string]string, error) {
		return engine.Render(chart, values)
	}, string(values)
}

func TestAReleasedChartHasItsImage(t *testing.T) {
	for released, want := range map[string]string{
		"host:5000/b:1.10": "host:5000/b:1.10",
		"host:5000/b":      "host:5000/b:latest",
		"a/b:v2@" + digest: "a/b:v2@" + digest,
	} {
		chart, defaults := packagedChart(t, released)
		wantImage(t, chart, defaults, want)
		wantImage(t, chart, "image: {repository: c/d, tag: v3}", "c/d:v3")
	}
}

// With --reuse-values, Helm renders the new chart with the default values of the old one.
func TestAnUpgradeWithReusedValuesReplacesTheImage(t *testing.T) {
	_, oldDefaults := packagedChart(t, "a/b:v1@sha256:"+strings.Repeat("b", 64))
	chart, _ := packagedChart(t, "a/b:v2@"+digest)
	wantImage(t, chart, oldDefaults, "a/b:v2@"+digest)
}
