#!/usr/bin/env bash
# Installs the Debian packages that the lab runs on, if any is missing.
# Usage: packages.sh SET...   sets: lab (commands on a node), kernel (to build the UML kernel),
# plugin and firewall (for these flags of lab run), bench (what the benchmarks compare with), kind (for make e2e-kind-offline),
# qemu and arm64 (for kernels of Debian), site (for make site), alerts (for make test-alerts)
set -euo pipefail
. "$(dirname "$0")/common.sh"

lab=(iproute2 iputils-ping iptables nftables ipset ipvsadm conntrack kmod procps curl openssl tcpdump ca-certificates frr bird2 nginx haproxy vsftpd
  debian-archive-keyring)
kernel=(flex bison bc libelf-dev libssl-dev gcc make xz-utils python3)
lab+=(sip-tester python3-aiosmtpd) # for the examples of the manual
plugin=(containernetworking-plugins ethtool)
# Only what ufw and firewalld need. firewall/get.sh unpacks the firewalls themselves.
firewall=(python3 python3-dbus python3-gi python3-nftables gir1.2-glib-2.0 dbus)
bench=(keepalived)
kind=(docker.io mmdebstrap)
qemu=(qemu-system-x86 cpio xz-utils kmod ethtool debian-archive-keyring)
arm64=(qemu-system-arm cpio kmod debian-archive-keyring)
site=(mkdocs mkdocs-material)
alerts=(prometheus)

want=()
for set in "$@"; do
  case $set in
    lab) want+=("${lab[@]}") ;;
    kernel) want+=("${kernel[@]}") ;;
    plugin) want+=("${plugin[@]}") ;;
    firewall) want+=("${firewall[@]}") ;;
    bench) want+=("${bench[@]}") ;;
    kind) want+=("${kind[@]}") ;;
    qemu) want+=("${qemu[@]}") ;;
    arm64) want+=("${arm64[@]}") ;;
    site) want+=("${site[@]}") ;;
    alerts) want+=("${alerts[@]}") ;;
    *) echo "packages.sh: no set of packages is named $set (lab, kernel, plugin, firewall, bench, kind, qemu, arm64, site, alerts)" >&2; exit 2 ;;
  esac
done

command -v apt-get >/dev/null ||
  fail "this machine has no apt-get, and the lab needs these packages of Debian or Ubuntu: ${want[*]}: use a virtual machine with one of them"

missing=()
for package in "${want[@]}"; do
  dpkg-query -W -f='${Status}' "$package" 2>/dev/null | grep -q '^install ok installed$' || missing+=("$package")
done
[ ${#missing[@]} -eq 0 ] && exit 0

if [ "$(id -u)" != 0 ]; then
  echo "packages.sh: missing ${missing[*]}: run as root, or apt-get install them" >&2
  exit 1
fi
echo "installing ${missing[*]}" >&2
export DEBIAN_FRONTEND=noninteractive
log=$(mktemp)
if ! { apt-get update && apt-get install -y --no-install-recommends "${missing[@]}"; } >"$log" 2>&1; then
  tail -20 "$log" >&2
  echo "packages.sh: apt-get could not install ${missing[*]} (log: $log)" >&2
  exit 1
fi
rm -f "$log"
# Debian starts these at once and at every boot. The lab starts them in networks of its own.
if [ -d /run/systemd/system ]; then
  for service in frr bird2 keepalived haproxy nginx vsftpd prometheus; do
    case " ${missing[*]} " in *" $service "*) systemctl disable --now "${service%2}" || true ;; esac
  done
fi
