#!/bin/sh
# Succeeds if a lab gets IPVS without compiling Linux: the running kernel has it, or the lab's kernel is in the cache.
exec >/dev/null 2>&1
modprobe ip_vs
[ -e /proc/net/ip_vs ] || "$(dirname "$0")/get.sh" cached
