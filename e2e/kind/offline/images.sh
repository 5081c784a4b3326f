#!/usr/bin/env bash
# Builds every image that ../run.sh needs, on a disk for a guest of the lab, and prints the path of the
# disk. The script needs root, the Docker of run.sh, a Debian mirror and the Go module proxy, but no registry.
# The disk stays in $FAIRLEAD_CACHE (default ~/.cache/fairlead). Later runs build what has changed.
# Usage: images.sh IMAGE KIND   the name for Fairlead's image, and the module of kind with its version
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$here/../../..
cache=${FAIRLEAD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/fairlead}
disk=$cache/kind/disk
run=$(mktemp -d)
"$here/../../packages.sh" kind >&2

# Debian's docker has BuildKit built in. This daemon has no bridge and sets no firewall rule.
export DOCKER_BUILDKIT=1 DOCKER_HOST=unix://$run/docker.sock
context=$run/context
mkdir -p "$cache/kind" "$run/data" "$run/lists/partial" "$context"
if ! [ -e "$disk" ]; then
  truncate -s 30G "$disk.new"
  mkfs.ext4 -q -m 0 "$disk.new"
  mv "$disk.new" "$disk"
fi
mount -o loop "$disk" "$run/data"
dockerd --data-root "$run/data/docker" --exec-root "$run/exec" --pidfile "$run/pid" \
  --host "$DOCKER_HOST" --storage-driver overlay2 --bridge=none \
  --iptables=false --ip6tables=false --ip-forward=false --ip-masq=false \
  >"$cache/kind/dockerd.log" 2>&1 &
daemon=$!
stop() {
  kill $daemon && wait $daemon || true
  umount -R "$run/data" && rm -rf "$run"
}
trap stop EXIT
until docker info >/dev/null 2>&1; do
  kill -0 $daemon || { tail "$cache/kind/dockerd.log" >&2; exit 1; }
  sleep 0.5
done

has() { docker image inspect "$1" >/dev/null 2>&1; }
build() { docker build --network host "$@" >&2; }

# Without documentation, as the official images are. The nodes use bookworm, and Fairlead's image uses trixie.
for suite in bookworm trixie; do
  has debian:$suite-slim ||
    mmdebstrap --variant=minbase --dpkgopt='path-exclude=/usr/share/doc/*' \
      --dpkgopt='path-exclude=/usr/share/locale/*' --dpkgopt='path-exclude=/usr/share/man/*' \
      $suite - | docker import - debian:$suite-slim >&2
done
has golang:1.27-trixie || build -t golang:1.27-trixie -f - / <<END
FROM debian:trixie-slim
COPY $(go env GOROOT) /usr/local/go
COPY etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
ENV GOPATH=/go PATH=/usr/local/go/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
END

# The module of kind contains the Dockerfile of its nodes.
go mod download "$2"
has kind-base || build -t kind-base --target base --build-arg BASE_IMAGE=debian:bookworm-slim \
  "$(go env GOMODCACHE)/$2/images/base"

build -t "$1" "$root"

# kubelet needs containerd 2, which bookworm lacks. The programs from sid run with bookworm's libc.
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Identifier: Packages' 'Origin: Debian' |
  grep -v security | head -1)
keyring=/usr/share/keyrings/debian-archive-keyring.gpg
echo "deb [signed-by=$keyring] $mirror sid main" > "$run/sources.list"
sid=(-o "Dir::Etc::sourcelist=$run/sources.list" -o Dir::Etc::sourceparts=/dev/null
  -o "Dir::State::Lists=$run/lists")
apt-get "${sid[@]}" update >&2
(cd "$context" && apt-get "${sid[@]}" download containerd containernetworking-plugins >&2)

kubernetes=$("$here/../../kubernetes/get.sh" node)
mkdir "$context/control-plane" "$context/node"
cp "$kubernetes"/{kube-apiserver,kube-controller-manager,kube-proxy,kube-scheduler} "$context/control-plane"
cp "$kubernetes"/{kubeadm,kubectl,kubelet} "$context/node"
cp "$here/node.sh" "$context"
# kubeadm needs a newer etcd than the lab may have.
export CGO_ENABLED=0
go -C "$here/../../kubernetes" build -o "$context/control-plane/etcd" go.etcd.io/etcd/server/v3
go -C "$here/../../kubernetes" build -ldflags -s -o "$context/agnhost" k8s.io/kubernetes/test/images/agnhost
go -C "$here/../../conformance/dns" build -trimpath -ldflags -s -o "$context/coredns" .
stage() { build -f "$here/Dockerfile" --target "$1" -t "$2" "$context"; }
agnhost=$(awk '$1 == "image:" { print $2 }' "$here/../web.yaml")
stage agnhost "$agnhost"
nginx=$(awk '$1 == "image:" { print $2 }' "$here/../nginx.yaml")
stage nginx "$nginx"
stage pause registry.k8s.io/pause:3.10
version=$("$kubernetes/kubeadm" version -o short)
names=()
for name in $("$kubernetes/kubeadm" config images list --kubernetes-version "$version"); do
  case $name in
    */pause:*) continue ;;
    */coredns:*) stage coredns "$name" ;;
    *) stage kubernetes "$name" ;;
  esac
  names+=("$name")
done
docker save -o "$context/images.tar" "$1" "$agnhost" "$nginx" registry.k8s.io/pause:3.10 "${names[@]}"
stage node kindest/node:offline
# Each change of Fairlead leaves an image of a node behind, and a cluster needs the room.
docker image prune --force >&2
echo "$disk"
