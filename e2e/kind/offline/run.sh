#!/usr/bin/env bash
# Runs a script in a guest of the lab, with the images of images.sh.
# Usage: run.sh IMAGE KIND SCRIPT ARGUMENT...   IMAGE and KIND as for images.sh
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../../.." && pwd)
kernel=$("$here/../../kernel/get.sh" kind)
# Debian's Docker is only unpacked, because an installation would start it on this machine.
docker=$("$here/../../servers/get.sh" docker.io)
export PATH=$root/bin:$docker/usr/sbin:$docker/usr/bin:/usr/bin:$PATH
disk=$("$here/images.sh" "$1" "$2")
# The guest writes its changes to another file, so that the disk keeps nothing but images.
changes=$(mktemp -d)
trap 'rm -rf "$changes"' EXIT
export CONFIG=$here/cluster.yaml PREPARE=$here/prepare.sh NODE_IMAGE=kindest/node:offline
"$root/bin/lab" vm --kernel "$kernel" --memory 6144M --disk "$changes/disk,$disk" -- \
  "$here/guest.sh" "${@:3}"
