#!/bin/sh
# The package enables and starts nothing, because a new host has no lb.yaml. An upgrade restarts nothing either: unattended
# upgrades would restart all hosts at once, and a move of a VIP can break its connections.
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true
for unit in fairlead-relay fairlead-lb; do
  if systemctl --quiet is-active $unit; then
    echo "$unit is still running the previous version. On one host at a time, run: systemctl restart $unit"
  fi
done
