#!/usr/bin/env bash
# Builds kubectl-fairlead for every platform into the directory dist, with checksums and the manifest by which krew installs it.
# Usage: release-plugin.sh VERSION URL-OF-THE-RELEASE'S-FILES
set -euo pipefail
cd "$(dirname "$0")/.."
version=$1 url=$2
mkdir -p dist
cat > dist/fairlead.yaml <<END
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: fairlead
spec:
  version: $version
  homepage: https://github.com/fairlead/fairlead
  shortDescription: Explain and move the VIPs of Fairlead
  description: Says where the virtual IPs of Fairlead's Services are and why, moves them, and converts resources of other load balancers.
  platforms:
END
for platform in linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64; do
  os=${platform%/*} arch=${platform#*/} program=kubectl-fairlead
  [ "$os" = windows ] && program+=.exe
  archive=kubectl-fairlead_${os}_$arch.tar.gz
  work=$(mktemp -d)
  CGO_ENABLED=0 GOOS=$os GOARCH=$arch go build -trimpath \
    -ldflags "-s -w -X github.com/fairlead/fairlead/pkg/version.release=$version" -o "$work/$program" ./cmd/kubectl-fairlead
  cp LICENSE "$work"
  CGO_ENABLED=0 GOOS=$os GOARCH=$arch .github/licenses.sh "$work/licenses" ./cmd/kubectl-fairlead
  tar -C "$work" -czf "dist/$archive" "$program" LICENSE licenses
  rm -r "$work"
  cat >> dist/fairlead.yaml <<END
    - selector: {matchLabels: {os: $os, arch: $arch}}
      uri: $url/$archive
      sha256: $(sha256sum "dist/$archive" | cut -d' ' -f1)
      bin: $program
END
done
(cd dist && sha256sum ./*.tar.gz > checksums.txt)
