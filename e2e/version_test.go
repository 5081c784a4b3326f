package e2e

import (
	"regexp"
	"testing"
)

func TestTheVersionHasTheCommitUntilItIsTagged(t *testing.T) {
	out, err := shell(t, `set -e; install -D packaging/version.sh ~/tree/packaging/version.sh; cd ~/tree
		mkdir -p charts/fairlead; echo 'version: 1.2.3-rc.1' >charts/fairlead/Chart.yaml
		packaging/version.sh
		git init -qb main; git add .; git -c user.name=test -c user.email=test@example.com commit -qm first
		for tag in v1.2.2 v1.2.3-rc.1 v1.2.3; do git tag $tag; packaging/version.sh; done
		echo >>charts/fairlead/Chart.yaml; packaging/version.sh`, nil)
	want := regexp.MustCompile(`^v1.2.3-dev\nv1.2.3-dev.1.g\w{7}\nv1.2.3-rc.1\nv1.2.3\nv1.2.4-dev.1.g\w{7}.dirty\n$`)
	if err != nil || !want.MatchString(out) {
		t.Errorf("error %v and\n%swant %s", err, out, want)
	}
}

func TestAllFilesHaveTheVersionOfTheChart(t *testing.T) {
	out, _ := shell(t, `number=$(sed -n 's/^version: //p' charts/fairlead/Chart.yaml)
		grep -L "^appVersion: v$number$" charts/fairlead/Chart.yaml
		grep -L "newTag: v$number$" manifests/base/kustomization.yaml
		grep -L "^## $number" CHANGELOG.md
		grep -rnE 'fairlead:v[0-9]+\.' README.md docs charts/fairlead | grep -v "fairlead:v$number"`, nil)
	if out != "" {
		t.Errorf("these places lack the version of charts/fairlead/Chart.yaml:\n%s", out)
	}
}
