#!/usr/bin/env bash
# Prints a directory with Kubernetes' programs. They are the official releases. Where these cannot be had, they come from
# conda-forge if micromamba is installed, and otherwise from the Go module proxy as source code (6 minutes on 2 cores). All have
# their digests in this repository, except the etcd beside conda-forge's programs: see etcd.sh.
# Usage: get.sh [node|cached]   node: with the programs of a node with pods, for kind; cached: fails if they are not there yet
# FAIRLEAD_KUBERNETES_VERSION, such as 1.30.3, admits only that version. It must be in ../digests or go.mod.
# Kept in $FAIRLEAD_CACHE (default ~/.cache/fairlead). A broken download goes on where it was.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cache=${FAIRLEAD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/fairlead}
cd "$here"
. ../download.sh
kubernetes=v1.36.3 etcd=v3.6.8 conda=1.34.3
releases=${FAIRLEAD_KUBERNETES_RELEASES:-https://dl.k8s.io/release}
etcd_releases=${FAIRLEAD_ETCD_RELEASES:-https://github.com/etcd-io/etcd/releases/download}
programs=(kube-apiserver kube-controller-manager kube-proxy kubectl)
[ "${1:-}" != node ] || programs+=(kubeadm kubelet kube-scheduler)
case $(uname -m) in x86_64) arch=amd64 ;; aarch64) arch=arm64 ;; *) arch=none ;; esac
compiled=$(cat get.sh go.mod go.sum | sha256sum | cut -c1-16)
in_go_mod=$(awk '$1 == "k8s.io/kubernetes" { print $2 }' go.mod)

sources=(official conda_forge earlier compile)
if [ -n "${FAIRLEAD_KUBERNETES_VERSION:-}" ]; then
  conda=${FAIRLEAD_KUBERNETES_VERSION#v}
  kubernetes=v$conda sources=()
  ! grep -qF "$kubernetes/kubernetes-server-" "$digests" || sources+=(official)
  ! grep -qF "kubernetes-server=$conda " "$digests" || sources+=(conda_forge)
  [ "$kubernetes" != "$in_go_mod" ] || sources+=(compile)
fi
declare -A directories=([official]=$kubernetes [conda_forge]=conda-$conda-etcd3.5 [earlier]=earlier [compile]=$compiled)

complete() {
  local name
  for name in etcd "${programs[@]}"; do [ -x "$1/$name" ] || return 1; done
}
for source in "${sources[@]}"; do
  out=$cache/kubernetes-${directories[$source]}
  if complete "$out"; then echo "$out"; exit 0; fi
done
[ "${1:-}" != cached ] || exit 1

# unpack DIRECTORY SITE NAME MEMBER... puts some members of an archive into the directory.
unpack() {
  local archive=$1/${3##*/}
  download "$2" "$3" "$archive" || return 1
  mkdir -p "$1/new"
  tar xzf "$archive" -C "$1/new" --no-same-owner --transform 's|.*/||' "${@:4}" || return 1
  mv "$1"/new/* "$1"
  rm -r "$archive" "$1/new"
}

official() {
  [ "$arch" != none ] || return 1
  unpack "$1" "$releases" "$kubernetes/kubernetes-server-linux-$arch.tar.gz" "${programs[@]/#/kubernetes/server/bin/}" &&
    unpack "$1" "$etcd_releases" "$etcd/etcd-$etcd-linux-$arch.tar.gz" "etcd-$etcd-linux-$arch/etcd"
}

conda_forge() {
  local new=$1/new
  download_conda "$new" kubernetes-{server,node,client}="$conda" || return 1
  ./etcd.sh "$1" || return 1
  (cd "$new/env/bin" && mv kube-apiserver kube-controller-manager kube-proxy kube-scheduler kubeadm kubectl kubelet "$1")
  rm -r "$new"
}

compile() {
  local version=$in_go_mod minor=${in_go_mod#v1.} name packages=()
  echo "no download of Kubernetes: compiling $version" >&2
  for name in "${programs[@]}"; do packages+=("k8s.io/kubernetes/cmd/$name"); done
  export CGO_ENABLED=0
  go build -o "$1/etcd" go.etcd.io/etcd/server/v3
  go build -o "$1/" -ldflags "-s -w -X k8s.io/component-base/version.gitVersion=$version \
    -X k8s.io/component-base/version.gitMajor=1 -X k8s.io/component-base/version.gitMinor=${minor%%.*}" "${packages[@]}"
}

# from NAME STEP: STEP fills a directory, which gets its NAME when it is complete.
from() {
  local out=$cache/$1
  mkdir -p "$out"
  if "$2" "$out" && complete "$out"; then echo "$out"; else rmdir --ignore-fail-on-non-empty "$out" && return 1; fi
}

# earlier links to the program that earlier versions of this script compiled: without network access it is all there is.
earlier() {
  local name old
  # shellcheck disable=SC2012
  old=$(ls -t "$cache"/kubernetes-*/kubernetes 2>/dev/null | head -1) && [ -n "$old" ] || return 1
  for name in etcd kube-apiserver kube-controller-manager kube-proxy kubectl; do ln -sf "$old" "$1/$name"; done
}

echo "downloading Kubernetes" >&2
for source in "${sources[@]}"; do
  if from "kubernetes-${directories[$source]}" "$source"; then exit 0; fi
done
known=$(sed -nE 's|^v(.*)/kubernetes-server-.*|\1|p; s|^kubernetes-server=(\S*).*|\1|p' "$digests" | sort -uV | xargs)
echo "$0: cannot get Kubernetes $kubernetes: check the network, or set FAIRLEAD_KUBERNETES_VERSION to one of $known ${in_go_mod#v}" >&2
exit 1
