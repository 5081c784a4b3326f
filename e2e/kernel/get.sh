#!/usr/bin/env bash
# Prints the path of the lab's User-Mode Linux kernel, which build.sh compiles. Kept in $FAIRLEAD_CACHE (default ~/.cache/fairlead).
# FAIRLEAD_RELEASES: the URL of a directory from release.sh, to download the kernel instead. It runs as root, so there is no default.
# Usage: get.sh [cached|kind]   cached: fails if it is not there yet; kind: with what kubelets and containerd need, too (kind.config)
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../common.sh"
cache=${FAIRLEAD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/fairlead}
releases=${FAIRLEAD_RELEASES:-}
kind=${1:-}
kind=${kind#cached}
name=lab-$("$here/build.sh" name "$kind")
out=$cache/$name/linux
if [ -x "$out" ]; then echo "$out"; exit 0; fi
[ "${1:-}" != cached ] || exit 1
mkdir -p "$cache/$name"

fetch() { curl --fail --silent --show-error --location --connect-timeout 5 -o "$cache/$name/$1" "$releases/$1"; }

download() {
  [ -n "$releases" ] || return 1
  [ "$(uname -m)" = x86_64 ] && fetch "$name.sha256" && fetch "$name" || return 1
  (cd "$cache/$name" && sha256sum --check --quiet "$name.sha256") || return 1
  chmod +x "$cache/$name/$name" && mv "$cache/$name/$name" "$out"
}

build() {
  local new
  new=$("$here/build.sh" "$kind") || return 1
  cp "$new" "$out.new" && mv "$out.new" "$out" && rm -r "$cache/build-$name"
}

# earlier links to the newest kernel of another configuration: without network access it is better than none.
earlier() {
  local old
  # shellcheck disable=SC2012
  old=$(ls -t "$cache"/*kernel-*/linux 2>/dev/null | head -1) && [ -n "$old" ] && ln -s "$old" "$out"
}
download || build || { [ -z "$kind" ] && earlier; } || fail "the kernel $name could not be built"
echo "$out"
