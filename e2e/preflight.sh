#!/bin/sh
# Says at once whether a lab can run on this machine. It downloads nothing.
# Usage: preflight.sh [ipvs]   ipvs: the lab needs IPVS, from this kernel or from a guest
# The exit status is 1 if no lab can run, and 2 if the tests without a lab cannot run either.
set -u
cd "$(dirname "$0")/.." || exit 2
cache=${FAIRLEAD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/fairlead}
# shellcheck disable=SC2016
as_root='sudo env "PATH=$PATH" make'

nothing_runs() {
  printf '%s\n' "$@" >&2
  exit 2
}

no_lab() {
  cat >&2 <<END
No lab can run here: $1
$2
These commands need no lab:
  make build                                          builds all programs
  make test-unit                                      runs the unit tests and the simulations
  go test ./e2e/scripts -v -run Scripts/fault-power   shows a failover of real speakers on simulated nodes
END
  exit 1
}

check_go() {
  wanted=$(sed -n 's/^go 1\.\([0-9]*\).*/\1/p' go.mod)
  remedy="Install Go 1.$wanted or newer from https://go.dev/dl. If sudo hides your Go, run $as_root."
  command -v go >/dev/null || nothing_runs "go is not in PATH." "$remedy"
  # Outside the module, go does not begin to download the version of go.mod.
  found=$(cd / && GOTOOLCHAIN=local go version | sed -n 's/.* go1\.\([0-9]*\).*/\1/p')
  [ "${found:-0}" -lt "$wanted" ] || return 0
  case $(cd / && go env GOTOOLCHAIN) in
    *auto | go1.*) ;; # this go gets the newer one by itself
    *) nothing_runs "$(command -v go) is Go 1.$found, which is too old." "$remedy" ;;
  esac
}

check_permissions() {
  [ "$(id -u)" = 0 ] || no_lab "it creates network namespaces, and you are not root." "Run $as_root with the same target."
  refusal=$(unshare --net --mount sh -ec 'mount -t sysfs sysfs /sys; echo 1 >/proc/sys/net/ipv4/ip_forward' 2>&1) ||
    no_lab "root may not create and configure network namespaces ($refusal)." \
      "Use a virtual machine, or start the container with --privileged."
}

check_guest() {
  remedy='Use a kernel with the module ip_vs. make demo-kube-proxy works without it.'
  [ "$(uname -m)" = x86_64 ] || no_lab "this kernel has no ip_vs, and the lab's own kernel needs x86_64, not $(uname -m)." "$remedy"
  [ -c /dev/net/tun ] || no_lab "this kernel has no ip_vs, and the lab's own kernel needs /dev/net/tun." "$remedy"
}

# check_disk DIRECTORY GB VARIABLE: the directory may not exist yet.
check_disk() {
  dir=$1
  while [ ! -d "$dir" ]; do dir=$(dirname "$dir"); done
  free=$(df -Pm "$dir" | awk 'NR == 2 { print $4 }')
  [ "$free" -ge $(($2 * 1000)) ] ||
    no_lab "it needs $2 GB of disk for $1, and $free MB are free." "Free some space, or set $3 to another directory."
}

[ "$(uname -s)" = Linux ] ||
  nothing_runs "The demo and the tests need Linux, and this is $(uname -s). Use a virtual machine with Debian or Ubuntu." \
    "Here you can build all that a cluster needs: make image install.yaml bin/kubectl-fairlead"
check_go
check_permissions
command -v apt-get >/dev/null || no_lab "this machine has no apt-get." "Use a virtual machine with Debian or Ubuntu."
[ -d /proc/sys/net/ipv6 ] || no_lab "this kernel has no IPv6." "Boot it without ipv6.disable=1, or use a virtual machine."

# The caches of Go and of the lab are mostly on one disk, so each must have room for both.
gigabytes=1
e2e/kubernetes/get.sh cached >/dev/null || gigabytes=4
if [ "${1:-}" = ipvs ]; then
  e2e/kernel/ready.sh || gigabytes=$((gigabytes + 2))
  [ -e /proc/net/ip_vs ] || check_guest
fi
check_disk "$cache" $gigabytes FAIRLEAD_CACHE
check_disk "$(cd / && GOTOOLCHAIN=local go env GOCACHE)" $gigabytes GOCACHE
check_disk "${TMPDIR:-/tmp}" 1 TMPDIR
