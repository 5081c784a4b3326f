#!/usr/bin/env bash
# Unpacks Debian packages that have a service, and prints their directories with colons between them. An installation would start
# the services on this machine. Each directory also has the dependencies that the machine lacks.
# Usage: get.sh PACKAGE...   all stands for those of the tests and benchmarks
# Kept in $FAIRLEAD_CACHE (default ~/.cache/fairlead).
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../common.sh"
servers=${FAIRLEAD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/fairlead}/servers
all=(ipvsadm frr bird2 nginx haproxy keepalived vsftpd sip-tester python3-aiosmtpd)
export LC_ALL=C
umask 022

command -v apt-get >/dev/null || fail "this machine has no apt-get to download $*: use a virtual machine with Debian or Ubuntu"
mkdir -p "$servers"
cd "$servers"
exec 9>.lock
flock 9
libraries=$(dpkg-query -W -f='${Status} ${Package}\n' | awk '$3 == "installed" && $4 ~ /^(lib|python)/ { print $4 }' | sort -u)

# usable PACKAGE succeeds if the package is unpacked, and the machine has lost no library since then.
usable() { [ -e "$1/libraries" ] && [ -z "$(comm -23 "$1/libraries" - <<<"$libraries")" ]; }

download() {
  apt-get install --download-only --reinstall --no-install-recommends --allow-change-held-packages -y -o Debug::NoLocking=true \
    -o APT::Sandbox::User=root -o "Dir::Cache::archives=$PWD/.new" -o "Dir::Cache::pkgcache=$PWD/.apt" "$1"
}

unpack() {
  local root=.new/root deb dir
  [ ! -e "$1" ] || [ -e "$1/libraries" ] || fail "the lab has not made $PWD/$1: move it, or set FAIRLEAD_CACHE to an empty directory"
  rm -rf .new
  mkdir -p .new/partial $root/{etc,usr/{bin,sbin,lib,share}}
  { download "$1" || { apt-get update; download "$1"; }; } >.new/log 2>&1 ||
    { tail -20 .new/log >&2; fail "apt-get could not download $1"; }
  for dir in bin sbin lib; do ln -s usr/$dir $root/$dir; done
  # There is no file if the machine has the package in a version that no source offers. The lab then uses that one.
  shopt -s nullglob
  for deb in .new/*.deb; do
    dpkg-deb --fsys-tarfile "$deb" | tar x -C $root --keep-directory-symlink --exclude=./usr/share/{doc,man,locale,fonts}
  done
  if [ -e $root/usr/sbin/nginx ]; then
    install -D $root/usr/sbin/nginx $root/usr/lib/nginx/nginx
    install "$here/nginx" $root/usr/sbin/nginx
  fi
  echo "$libraries" >$root/libraries
  rm -rf "$1"
  mv $root "$1"
}

directories=()
for name in "$@"; do
  [[ $name =~ ^[a-z0-9][a-z0-9.+-]+$ ]] || fail "\"$name\" is not the name of a Debian package"
  packages=("$name")
  [ "$name" != all ] || packages=("${all[@]}")
  for package in "${packages[@]}"; do
    if ! usable "$package"; then
      echo "unpacking $package" >&2
      unpack "$package"
    fi
    directories+=("$PWD/$package")
  done
done
rm -rf .new .apt
printf '%s\n' "${directories[@]}" | sort -u | paste -sd:
