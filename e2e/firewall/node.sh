#!/bin/sh
# The lab runs this on a node at each boot. It gives the node the files of a firewall, and starts ufw.
# firewalld is a daemon, which the lab starts afterwards.
# Usage: node.sh ufw|firewalld FILES STATE NODES PODS SERVICES
#   FILES is from get.sh. STATE keeps the firewall's configuration while the node is off.
#   The others are networks, with spaces between families. The firewall admits them and keeps all other defaults.
set -eu
firewall=$1 files=$2 state=$3 nodes=$4 pods=$5 services=$6
[ -n "${FAIRLEAD_LAB_NODE:-}" ] || { echo "node.sh is for nodes of the lab: run lab run --firewall $firewall" >&2; exit 2; }

# Mounts of a node are private. FAIRLEAD_LAB_SERVERS has the layers of the overlays that the node has already. The new one for /usr
# hides them. That for /etc must go, because a container's root is an overlay, too, and Linux stacks only two.
servers=${FAIRLEAD_LAB_SERVERS:-}
[ -z "$servers" ] || umount --lazy /etc
mount -t overlay -o "lowerdir=$files/usr:${servers:+$servers:}/usr" overlay /usr
mount -t overlay -o "lowerdir=$files/etc:/etc" overlay /etc
mount -t tmpfs tmpfs /var/log
first=
[ -d "$state" ] || { first=yes; cp -a "$files/etc/$firewall" "$state"; }
mount --bind "$state" "/etc/$firewall"

case $firewall in
  ufw)
    if [ -z "$first" ]; then exec /usr/lib/ufw/ufw-init start; fi
    for network in $nodes $pods; do ufw allow from "$network"; done
    # ufw forwards nothing by default. flannel adds these rules by itself.
    [ -n "${FAIRLEAD_LAB_PLUGIN:-}" ] || for network in $pods; do
      ufw route allow from "$network"
      ufw route allow to "$network"
    done
    ufw --force enable
    ;;
  firewalld)
    mkdir -p /run/dbus /etc/firewalld/zones
    [ -z "$first" ] || {
      echo '<zone target="ACCEPT">'
      for network in $nodes $pods $services; do echo "  <source address=\"$network\"/>"; done
      echo '  <forward/>'
      echo '</zone>'
    } >/etc/firewalld/zones/trusted.xml
    ;;
esac
