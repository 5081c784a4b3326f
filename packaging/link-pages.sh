#!/usr/bin/env bash
# Turns the relative links of a page into URLs, for readers outside the repository. The links must lead to the repository's root
# first, as those of the changelog and the chart's README do.
# Usage: link-pages.sh VERSION <PAGE
set -euo pipefail
module=$(sed -n 's/^module //p' "$(dirname "$0")/../go.mod")
ref=$1
[[ $ref =~ ^v[0-9.]+(-rc\.[0-9]+)?$ ]] || ref=main
sed -E "s|\]\((\.\./)*([[:alnum:]][^:)]*)\)|](https://$module/blob/$ref/\2)|g"
