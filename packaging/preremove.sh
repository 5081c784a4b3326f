#!/bin/sh
# A removal stops the services, and fairlead-lb hands its VIPs over. dpkg then passes "remove", and rpm passes 0.
case $1 in remove | 0) ;; *) exit 0 ;; esac
if command -v systemctl >/dev/null; then
  systemctl --no-reload disable fairlead-lb fairlead-relay || true
  [ ! -d /run/systemd/system ] || systemctl stop fairlead-lb fairlead-relay || exit
fi
# A leftover table would keep the VIPs from the Services of a cluster. The command refuses while fairlead-lb runs in
# a container, and fails without privileges. Neither may block the removal.
fairlead-lb cleanup --cautious || echo "Removing the package anyway. The next reboot clears any state that fairlead-lb left behind." >&2
