#!/usr/bin/env bash
# Prints the path of the nft of a Debian suite: NFT_SUITE, or else Debian 13. Kept in $FAIRLEAD_CACHE (default ~/.cache/fairlead).
# The packages are only unpacked, and the machine's apt sources stay as they are.
# Usage: get.sh [cached]   cached: fail instead of downloading
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../common.sh"
suite=${NFT_SUITE:-trixie}
out=${FAIRLEAD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/fairlead}/nft-$suite
if "$out/nft" --version >/dev/null 2>&1; then echo "$out/nft"; exit 0; fi
[ "${1:-}" != cached ] || exit 1

echo "downloading nft of Debian $suite" >&2
mkdir -p "$(dirname "$out")"
work=$(mktemp -d "$out.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
"$here/../packages.sh" keyring
use_debian $suite || exit
packages=(nftables libnftables1 libnftnl11 libmnl0 libxtables12 libjansson4 libgmp10 libedit2 libtinfo6 libbsd0 libmd0 libc6)
apt-get "${apt[@]}" download "${packages[@]}" >&2 || fail "apt-get could not download nftables of Debian $suite"
for package in *.deb; do dpkg-deb --extract "$package" root; done
# Debian 12 has some libraries and their loader in /lib.
[ ! -d root/lib ] || cp -a root/lib root/usr
# The program needs the C library of its own suite.
cat >root/nft <<'END'
#!/bin/sh
lib=$(echo "${0%/*}"/usr/lib/*-linux-gnu)
exec "$lib"/ld-linux-*.so.? --library-path "$lib" "${0%/*}/usr/sbin/nft" "$@"
END
chmod +x root/nft
root/nft --version >/dev/null || fail "nft of Debian $suite does not run on this machine"
rm -rf "$out"
mv root "$out"
echo "$out/nft"
