#!/usr/bin/env bash
# Installs the commands and libraries that a target needs, if any is missing. It never removes a package.
# A package with a service does not belong here, because Debian would start it: servers/get.sh unpacks those.
# Usage: packages.sh SET...
set -euo pipefail
. "$(dirname "$0")/common.sh"

want=()
for set in "$@"; do
  case $set in
    lab) want+=(iproute2 iptables nftables ipset conntrack kmod procps curl ca-certificates) ;;
    tests) want+=(iputils-ping jq openssl tcpdump python3 debian-archive-keyring) ;;
    kernel) want+=(flex bison bc libelf-dev libssl-dev gcc make xz-utils python3 debian-archive-keyring) ;;
    keyring) want+=(debian-archive-keyring) ;;
    plugin) want+=(ethtool) ;;
    cilium) want+=(clang-19 ethtool) ;;
    firewall) want+=(python3 python3-dbus python3-gi python3-nftables gir1.2-glib-2.0) ;;
    kind) want+=(mmdebstrap) ;;
    qemu) want+=(qemu-system-x86 cpio xz-utils kmod ethtool debian-archive-keyring) ;;
    arm64) want+=(qemu-system-arm cpio kmod debian-archive-keyring) ;;
    site) want+=(mkdocs mkdocs-material) ;;
    *) fail "no set of packages is named $set: choose lab, tests, kernel, keyring, plugin, cilium, firewall, kind, qemu, arm64 or site" ;;
  esac
done

remedy='use a virtual machine with one of them'
[ "$*" != site ] || remedy='install them in another way, and run make site MKDOCS=PATH'
command -v apt-get >/dev/null || fail "this machine has no apt-get for these packages of Debian or Ubuntu: ${want[*]}: $remedy"

missing=()
for package in $(printf '%s\n' "${want[@]}" | sort -u); do
  dpkg-query -W -f='${Status}\n' "$package" 2>/dev/null | grep ' ok installed$' >/dev/null || missing+=("$package")
done
[ ${#missing[@]} -gt 0 ] || exit 0

install=(apt-get install --no-remove --no-install-recommends "${missing[@]}")
[ "$(id -u)" = 0 ] || fail "packages are missing: run sudo ${install[*]}"
echo "installing ${missing[*]}" >&2
# After an installation, Ubuntu's needrestart would restart services of the machine.
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
log=$(mktemp)
# One source that fails does not matter if the others have the packages.
apt-get update >"$log" 2>&1 || true
if ! "${install[@]}" -y -o DPkg::Lock::Timeout=300 >>"$log" 2>&1; then
  tail -20 "$log" >&2
  fail "apt-get could not install ${missing[*]} (log: $log)"
fi
rm -f "$log"
