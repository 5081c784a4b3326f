#!/usr/bin/env bash
# Makes an image the default of the chart, and prints the new values. The tag goes into the file image-tag in the directory CHART,
# because helm upgrade --reuse-values keeps the default values of the old chart. Without that file, the tag is the chart's appVersion.
# A digest stays a part of the tag, or it would overrule a user's image.tag.
# Usage: chart-image.sh IMAGE [CHART] <values.yaml
set -euo pipefail
name=${1%%@*}
digest=${1#"$name"}
[[ ${name##*/} == *:* ]] || name+=:latest
[ $# -lt 2 ] || echo "${name##*:}$digest" >"$2/image-tag"
sed "s|^  repository: .*|  repository: ${name%:*}|"
