#!/usr/bin/env bash
# Puts etcd 3.5 of Debian 13 into a directory. conda-forge has only 3.4, with which the API server serves no streamed lists
# (WatchList). apt checks Debian's signature, and the package is only unpacked.
# Usage: etcd.sh DIRECTORY
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../common.sh"
out=$(cd "$1" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
"$here/../packages.sh" keyring
use_debian trixie || exit
apt-get "${apt[@]}" download etcd-server >&2 || fail "apt-get could not download etcd-server of Debian 13"
dpkg-deb --extract etcd-server_*.deb root
root/usr/bin/etcd --version >/dev/null || fail "etcd of Debian 13 does not run on this machine"
mv root/usr/bin/etcd "$out"
