#!/usr/bin/env bash
# Copies the objects of the manifests into the chart, because Helm reads only files inside a chart: run by
# make generate. A symbolic link would be a plain file in a clone with core.symlinks=false.
set -euo pipefail
cd "$(dirname "$0")/.."
rm -rf charts/fairlead/manifests
for file in manifests/*/*.yaml; do
  case $file in */kustomization.yaml | */namespace.yaml) continue ;; esac
  mkdir -p "charts/fairlead/${file%/*}"
  cp "$file" "charts/fairlead/$file"
done
