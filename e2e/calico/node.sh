#!/bin/sh
# Runs the programs of Calico on a node of the lab, so that they change nothing outside the lab.
# The environment has Calico's settings, and PATH has its programs.
# Usage:
#   node.sh boot DIR  prepares a node. DIR has the user's files
#   node.sh run       does the work of the container calico-node, without BIRD
set -eu
own=/run/calico-lab

# Felix's rule against spoofing pods needs the match rpfilter, which the lab's kernel lacks. There the match is replaced
# by a mark that no packet has, and nftables does the check.
replace_rpfilter() {
  if iptables-nft -t raw -A PREROUTING -i none -m rpfilter 2>/dev/null; then
    iptables-nft -t raw -D PREROUTING -i none -m rpfilter
    return
  fi
  for program in iptables-nft-restore ip6tables-nft-restore; do
    printf '#!/bin/sh\nsed "s|-m rpfilter --invert --validmark|-m mark --mark 0x5/0xffff|" | %s "$@"\n' "$(command -v $program)" >$own/bin/$program
    chmod +x $own/bin/$program
  done
  [ "$FELIX_NFTABLESMODE" = Enabled ] || [ "$FELIX_BPFENABLED" = true ] || nft -f - <<END
table inet lab-rpfilter {
  chain prerouting {
    type filter hook prerouting priority raw
    iifname "cali*" ip6 saddr fe80::/10 accept
    iifname "cali*" fib saddr . mark . iif oif missing counter drop
  }
}
END
}

# Felix also writes sysctls of the whole machine.
protect_machine() {
  for dir in /etc /proc/sys/kernel /proc/sys/vm /proc/sys/fs /proc/sys/net/core; do
    mount -o bind,ro $dir $dir
  done
}

case $1 in
  boot)
    mount -t tmpfs tmpfs /var/lib
    mount -t tmpfs tmpfs /var/log
    mkdir -p /var/lib/calico /var/log/calico /run/calico $own/bin $own/lib/calico
    ln -s "$2/bpf" $own/lib/calico/bpf
    [ "$FELIX_BPFENABLED" = false ] || mount -t bpf bpf /sys/fs/bpf
    replace_rpfilter
    ;;
  run)
    # In a new cgroup namespace, a mount leaves the options of the machine's cgroups alone.
    [ ! -e /proc/self/ns/cgroup ] || exec unshare --mount --cgroup "$0" run-unshared
    exec unshare --mount "$0" run-unshared
    ;;
  run-unshared)
    protect_machine
    # Felix reads its objects from /usr/lib/calico/bpf.
    [ "$FELIX_BPFENABLED" = false ] || mount -t overlay -o ro,lowerdir=$own/lib:/usr/lib overlay /usr/lib
    PATH=$own/bin:$PATH
    # Felix exits when its settings change. The container then starts only Felix again.
    if [ ! -e /run/calico/started ]; then
      calico component node startup
      calico component node allocate-tunnel-addrs --run-once
      # This ends the condition NetworkUnavailable when Felix is ready, and would then idle for ever.
      timeout 10m calico component node complete-startup </dev/null >/var/log/calico/complete-startup.log 2>&1 &
      touch /run/calico/started
    fi
    exec calico component felix
    ;;
  *) echo "$0: there is no command $1" >&2 && exit 2 ;;
esac
