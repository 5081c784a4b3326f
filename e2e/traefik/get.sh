#!/usr/bin/env bash
# Prints the path of Traefik, in the version of docs/start/tutorial.md. It comes from conda-forge if micromamba is installed.
# Otherwise it is the official release, if FAIRLEAD_TRAEFIK_RELEASES names its place: this repository has no digest of it.
# Usage: get.sh [cached]   cached: fail instead of downloading
# Kept in $FAIRLEAD_CACHE (default ~/.cache/fairlead).
set -euo pipefail
. "$(dirname "$0")/../download.sh"
fail() { echo "traefik/get.sh: $*" >&2; exit 1; }

version=$(sed -n 's/.*image: traefik:v//p' "$(dirname "$0")/../../docs/start/tutorial.md")
[ -n "$version" ] || fail "docs/start/tutorial.md has no line with image: traefik:vVERSION"
releases=${FAIRLEAD_TRAEFIK_RELEASES:-}
out=${FAIRLEAD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/fairlead}/traefik-$version
if [ -x "$out" ]; then echo "$out"; exit 0; fi
[ "${1:-}" != cached ] || fail "there is no $out: run e2e/traefik/get.sh outside the lab"

conda_forge() { download_conda "$PWD" "traefik=$version" && cp env/bin/traefik .; }

official() {
  [ -n "$releases" ] || return 1
  local archive sums=traefik_v${version}_checksums.txt
  archive=traefik_v${version}_linux_$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/').tar.gz
  curl --fail --silent --show-error --location --connect-timeout 5 \
    -O "$releases/v$version/$sums" -O "$releases/v$version/$archive" &&
    grep " $archive\$" "$sums" | sha256sum --check --quiet &&
    tar xzf "$archive" --no-same-owner traefik
}

echo "downloading Traefik $version" >&2
mkdir -p "$(dirname "$out")"
work=$(mktemp -d "$out.XXXXXX")
trap 'rm -rf "$work"' EXIT
(cd "$work" && { conda_forge || official; }) >&2 ||
  fail "Traefik $version needs micromamba, or FAIRLEAD_TRAEFIK_RELEASES=https://github.com/traefik/traefik/releases/download." \
    "You can also copy the program to $out"
mv "$work/traefik" "$out"
echo "$out"
