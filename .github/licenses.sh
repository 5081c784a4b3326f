#!/usr/bin/env bash
# Copies the licence texts and notices of everything that some programs are built from: Fairlead, Go,
# and each module. It fails if a module has no such text. GOOS, GOARCH and GOFLAGS apply.
# Usage: licenses.sh DIRECTORY PACKAGE...
set -euo pipefail
shopt -s nullglob nocaseglob
out=$1
shift

# copy FROM TO copies the texts of one directory.
copy() {
  local file
  for file in "$1"/{licen[cs]e,copying,notice,patents}*; do
    [[ -d $file || $file == *.go ]] || install -D -m 644 -t "$2" "$file"
  done
}

copy "$(go env GOROOT)" "$out/go"
packages=$(go list -deps -f '{{with .Module}}{{.Path}}|{{.Dir}}|{{$.Dir}}{{end}}' "$@")
while IFS='|' read -r module root dir; do
  copy "$root" "$out/$module"
  [ -d "$out/$module" ] || { echo "licenses.sh: module $module has no licence text in $root" >&2; exit 1; }
  # Code that a module took from elsewhere has its licence in a directory below.
  while [ ${#dir} -gt ${#root} ]; do
    copy "$dir" "$out/$module${dir#"$root"}"
    dir=${dir%/*}
  done
done <<<"$packages"
