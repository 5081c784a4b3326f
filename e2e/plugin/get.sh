#!/usr/bin/env bash
# Builds the network plugin of the lab, and prints its path.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../common.sh"
out=$(cd "$here/../.." && pwd)/bin/lab-plugin
"$here/../packages.sh" plugin
[ -e "$out" ] || echo "compiling flannel and the network policies of K3s" >&2
# Another lab may be running, whose checks need the CPUs.
CGO_ENABLED=0 nice -n 19 go -C "$here" build -buildvcs=false -o "$out" . >&2
echo "$out"
