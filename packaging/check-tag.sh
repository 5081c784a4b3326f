#!/usr/bin/env bash
# Fails unless make prepare-release has prepared this tree for a repository and a tag. release.yml runs it first.
# Usage: check-tag.sh OWNER/NAME TAG
set -euo pipefail
cd "$(dirname "$0")/.."
repository=$1 tag=$2

refuse() {
  echo "::error::$1. Run make prepare-release REPOSITORY=$repository VERSION=vX.Y.Z with a new version, and push that tag."
  exit 1
}

module=$(sed -n 's/^module //p' go.mod)
version=v$(sed -n 's/^version: //p' charts/fairlead/Chart.yaml)
# Go and cosign distinguish capital letters, although GitHub does not.
[ "$module" = "github.com/$repository" ] || refuse "The module path is $module, but the repository is github.com/$repository"
[ "$version" = "$tag" ] || refuse "charts/fairlead/Chart.yaml has the version $version, but the tag is $tag"
[ ! -e packaging/prepare/first-release.txt ] || refuse "The pages still say that no release exists"
