#!/usr/bin/env bash
# Removes what the set-up has put into $FAIRLEAD_CACHE (default ~/.cache/fairlead), and the directory if it has nothing else.
set -euo pipefail
cache=${FAIRLEAD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/fairlead}
[ -d "$cache" ] || { echo "There is no cache at $cache. If you ran the lab with sudo, run this with sudo, too."; exit 0; }
rm -rf --one-file-system "$cache"/{setup,servers,firewalls,kind} \
  "$cache"/{kubernetes,kernel,lab-kernel,build-lab-kernel,debian,nft,traefik,release}-*
rmdir --ignore-fail-on-non-empty "$cache"
echo "Removed the lab's files from $cache. go clean -cache -modcache empties the caches of Go."
