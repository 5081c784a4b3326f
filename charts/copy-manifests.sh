#!/usr/bin/env bash
# Copies the objects of the manifests into the chart, because Helm reads only files inside a chart: run by
# make generate. A symbolic link would be a plain file in a clone with core.symlinks=false.
#
# Separate templates would define every object a second time, and could fall behind the manifests. So the templates
# parse each copied object, and change the fields that the values set. A test compares the result with the output of
# kustomize. The templates are therefore harder to read, so use helm template to see the objects.
set -euo pipefail
cd "$(dirname "$0")/.."
rm -rf charts/fairlead/manifests
for file in manifests/*/*.yaml; do
  case $file in */kustomization.yaml | */namespace.yaml) continue ;; esac
  mkdir -p "charts/fairlead/${file%/*}"
  cp "$file" "charts/fairlead/$file"
done
