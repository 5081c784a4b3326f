#!/usr/bin/env bash
# Builds the lab's kernel with its digest, configuration and source, for other machines: see FAIRLEAD_RELEASES in get.sh.
# Usage: release.sh DIRECTORY   on Debian, as root
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../common.sh"
name=lab-$("$here/build.sh" name)
mkdir -p "$1" && cd "$1"
linux=$("$here/build.sh")
cp "$linux" "$name"
sha256sum "$name" > "$name.sha256"
cp "$(dirname "$linux")/source/.config" "$name.config"
cp "$(dirname "$linux")"/linux-source-*.deb "$name.source.deb"
