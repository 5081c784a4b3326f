package e2e

import (
	"strings"
	"testing"
)

// kubernetesSite copies the scripts, and makes archives as the releases of Kubernetes and etcd have them. The copy has their digests.
const kubernetesSite = `set -e
mkdir ~/e2e ~/site; cp -r e2e/{kubernetes,download.sh} ~/e2e
kubernetes=$(grep -m1 -o '^v.*server-linux-amd64.tar.gz' e2e/digests) etcd=$(grep -o '^v.*/etcd-.*-amd64.tar.gz' e2e/digests)
cd ~/site; mkdir $(dirname $kubernetes $etcd)
for file in kubernetes/server/bin/kube{-apiserver,-controller-manager,-proxy,ctl} $(basename $etcd .tar.gz)/etcd; do
  install -D /bin/true $file
done
tar czf $kubernetes kubernetes; tar czf $etcd etcd-*
{ sha512sum $kubernetes; sha256sum $etcd; } | awk '{ print $2, $1 }' >~/e2e/digests
export FAIRLEAD_KUBERNETES_RELEASES=~/site FAIRLEAD_ETCD_RELEASES=~/site
`

// copyingCurl takes a URL for a path.
const copyingCurl = `while [ "$1" != -o ]; do shift; done; cp "$3" "$2"`

func TestOnlyADownloadWithTheRepositorysDigestIsUsed(t *testing.T) {
	standIns := offlineUbuntu()
	standIns["curl"] = copyingCurl
	out, err := shell(t, kubernetesSite+`ls "$(~/e2e/kubernetes/get.sh)"`, standIns)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	wantParts(t, out, "etcd\n", "kube-apiserver\n", "kubectl\n")

	out, _ = shell(t, kubernetesSite+`tar czf $kubernetes kubernetes etcd-*; ~/e2e/kubernetes/get.sh || find ~/.cache -type f`, standIns)
	wantParts(t, out, "does not have the digest")
	if strings.Contains(out, "/.cache/") {
		t.Errorf("the cache has a file of the changed archive:\n%s", out)
	}
}

func TestNoOtherVersionStandsInForTheChosenKubernetes(t *testing.T) {
	standIns := offlineUbuntu()
	standIns["curl"] = copyingCurl
	out, err := shell(t, kubernetesSite+`ls "$(FAIRLEAD_KUBERNETES_VERSION=${kubernetes%/*} ~/e2e/kubernetes/get.sh)"
		FAIRLEAD_KUBERNETES_VERSION=1.2.3 ~/e2e/kubernetes/get.sh`, standIns)
	if err == nil {
		t.Errorf("an unknown version is no error:\n%s", out)
	}
	wantParts(t, out, "kube-apiserver\n", "cannot get Kubernetes v1.2.3", "set FAIRLEAD_KUBERNETES_VERSION to one of 1.")
}
