#!/usr/bin/env bash
# Makes an image the default of the chart. A digest stays a part of the tag, or it would overrule a user's image.tag.
# Usage: chart-image.sh IMAGE <values.yaml
set -euo pipefail
name=${1%%@*}
digest=${1#"$name"}
[[ ${name##*/} == *:* ]] || name+=:latest
sed -e "s|^  repository: .*|  repository: ${name%:*}|" -e "s|^  tag: .*|  tag: \"${name##*:}$digest\"|"
