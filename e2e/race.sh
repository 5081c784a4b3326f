#!/usr/bin/env bash
# Runs the unit tests under the race detector, in the packages that have goroutines or locks. It finds nothing in the others.
# The scripts have make test-scripts-race, and the packages whose tests all need a lab are left out.
# Usage: race.sh [FLAG...]   flags of go test
set -euo pipefail
cd "$(dirname "$0")/.."
. e2e/common.sh

real=() virtual=()
packages=$(go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./...)
for package in $packages; do
  dir=./${package#github.com/fairlead/fairlead/}
  case $dir in ./e2e/scripts | ./e2e/tests | ./e2e/bench | ./e2e/stories/inlab | ./e2e/kernel/debian) continue ;; esac
  if grep -q '"testing/synctest"' "$dir"/*.go; then
    virtual+=("$dir")
  elif grep -qE '^\s*go [a-zA-Z(]|"sync(/atomic)?"|/errgroup"|/httptest"|AfterFunc\(|chan ' "$dir"/*.go; then
    real+=("$dir")
  fi
done

export CGO_ENABLED=1
status=0
go test -race -timeout 30m "$@" "${real[@]}" || status=1
# The race detector crashes if two threads run timers of the same virtual clock (golang/go#78156). With one thread it still finds races.
go test -race -timeout 30m -cpu 1 "$@" "${virtual[@]}" || status=1
exit $status
