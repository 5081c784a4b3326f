package charts

import (
	"os/exec"
	"strings"
	"testing"

	chartutil "helm.sh/helm/v4/pkg/chart/v2/util"
)

var digest = "sha256:" + strings.Repeat("a", 64)

func wantImage(t *testing.T, values, want string) {
	t.Helper()
	objects, err := render(t, values)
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
		wantImage(t, "image: {repository: a/b, "+parts+"}", want)
	}
}

func TestAReleasedChartHasItsImage(t *testing.T) {
	for released, want := range map[string]string{
		"host:5000/b:1.10": "host:5000/b:1.10",
		"host:5000/b":      "host:5000/b:latest",
		"a/b:v2@" + digest: "a/b:v2@" + digest,
	} {
		values, err := exec.Command("sh", "-c", `../packaging/chart-image.sh "$0" <fairlead/values.yaml`, released).Output()
		if err != nil {
			t.Fatal(err)
		}
		wantImage(t, string(values), want)
	}
}
