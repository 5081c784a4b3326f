package main

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// TestPrintedManifestIsAPodWithTheGivenImage parses the printed manifest strictly, so that unknown fields fail.
func TestPrintedManifestIsAPodWithTheGivenImage(t *testing.T) {
	const image = "registry.example/fairlead:v1"
	var out strings.Builder
	command := command()
	command.SetOut(&out)
	command.SetArgs([]string{"manifest", "--image", image})
	if err := command.Execute(); err != nil {
		t.Fatal(err)
	}
	var pod corev1.Pod
	if err := yaml.UnmarshalStrict([]byte(out.String()), &pod); err != nil {
		t.Fatal(err)
	}
	containers := slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers)
	if len(containers) != 2 {
		t.Errorf("%d containers, want 2", len(containers))
	}
	for _, container := range containers {
		if container.Image != image || container.Command[0] != "fairlead-lb" {
			t.Errorf("container %s runs %v of image %s", container.Name, container.Command, container.Image)
		}
	}
}
