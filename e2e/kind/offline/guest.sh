#!/usr/bin/env bash
# Starts Docker in a guest of the lab, with the images on the guest's disk, and runs COMMAND.
# Usage: guest.sh COMMAND...
set -euo pipefail
data=/run/kind
mkdir -p "$data"
mount /dev/ubda "$data"
# kind mounts /lib/modules into its nodes. The machine may lack that directory, and in the guest /lib is read-only.
if ! [ -e /lib/modules ]; then
  mkdir -p /run/kind-lib/modules
  mount -t overlay -o lowerdir=/run/kind-lib:/lib/ overlay /lib/
fi
dockerd --data-root "$data/docker" --exec-root /run/docker-exec --storage-driver overlay2 \
  >/run/dockerd.log 2>&1 &
until docker info >/dev/null 2>&1; do
  kill -0 $! || { tail /run/dockerd.log; exit 1; }
  sleep 0.5
done
"$@"
