#!/bin/sh
# A removal stops the services, and fairlead-lb hands its VIPs over. dpkg then passes "remove", and rpm passes 0.
case $1 in remove | 0) ;; *) exit 0 ;; esac
command -v systemctl >/dev/null || exit 0
systemctl --no-reload disable fairlead-lb fairlead-relay || true
[ ! -d /run/systemd/system ] || systemctl stop fairlead-lb fairlead-relay
