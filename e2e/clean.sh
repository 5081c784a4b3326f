#!/usr/bin/env bash
# Removes the lab's cache at its default place. A directory that the user has named may hold other files, and stays.
set -euo pipefail
. "$(dirname "$0")/common.sh"
cache=${XDG_CACHE_HOME:-$HOME/.cache}/fairlead
[ "${FAIRLEAD_CACHE:-$cache}" = "$cache" ] ||
  fail "FAIRLEAD_CACHE is $FAIRLEAD_CACHE, which may also hold files of yours: check it, and remove it yourself"
[ -d "$cache" ] || { echo "There is no cache at $cache. If you ran the lab with sudo, run this with sudo, too."; exit 0; }
rm -rf --one-file-system "$cache"
echo "Removed $cache. go clean -cache -modcache empties the caches of Go."
