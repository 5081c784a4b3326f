#!/bin/sh
# Prints the version of this tree. Its number is that of charts/fairlead/Chart.yaml. A commit without a tag of that number gets
# a pre-release, such as v0.1.0-dev.1400.g6adc55a, which Helm, apt and dnf sort after earlier commits and before the release.
# Commits after a release count towards the next patch version.
cd "$(dirname "$0")/.." || exit
number=v$(sed -n 's/^version: \([0-9.]*\).*/\1/p' charts/fairlead/Chart.yaml)
# An archive of the source has no commit, and may lie inside another repository.
[ -e .git ] && commit=$(git rev-parse --short=7 HEAD 2>/dev/null) || exec echo "$number-dev"
dirty=$(git diff --quiet HEAD || echo .dirty)
if [ -z "$dirty" ]; then
  for tag in "$number" "$number-*"; do
    git describe --tags --exact-match --match "$tag" 2>/dev/null && exit
  done
fi
if git show-ref --verify --quiet "refs/tags/$number"; then number=${number%.*}.$((${number##*.} + 1)); fi
echo "$number-dev.$(git rev-list --count HEAD).g$commit$dirty"
