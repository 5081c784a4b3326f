#!/usr/bin/env bash
# Gets what a lab runs on: commands from Debian, programs of this module, and Kubernetes. The first run says what it will do, and then
# how far it is. Later runs compile what has changed.
# Usage: setup.sh [--ipvs] [--tests] PACKAGE...   the packages of the programs to build into bin
#   --ipvs    also a kernel with ip_vs, if the running one has none
#   --tests   also the commands and servers that the tests use
# LDFLAGS, TAGS: flags of the linker and build tags for these programs
# QUICK: yes if the programs need no debug information
set -euo pipefail
cd "$(dirname "$0")/.."
. e2e/common.sh
cache=${FAIRLEAD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/fairlead}
flags=(-tags "${TAGS:-}" -ldflags "${LDFLAGS:-}")
# The linker also leaves out the debug information.
[ "${QUICK:-}" != yes ] || flags=(-tags "${TAGS:-}" -ldflags=-w -ldflags "${LDFLAGS:-} -w")
export GOGC=400 # The compiler and the linker spend less time on garbage collection.

ipvs='' servers='' sets=(lab)
while [[ $1 == --* ]]; do
  case $1 in
    --ipvs) ipvs=ipvs ;;
    --tests) servers=all sets+=(tests) ;;
    *) fail "there is no flag $1" ;;
  esac
  shift
done
e2e/preflight.sh $ipvs || exit

kernel=there kubernetes=there
[ -z "$ipvs" ] || e2e/kernel/ready.sh || kernel=missing sets+=(kernel)
e2e/kubernetes/get.sh cached >/dev/null || kubernetes=missing
if [ $kernel$kubernetes = therethere ]; then
  e2e/packages.sh "${sets[@]}" || exit
  [ -z "$servers" ] || e2e/servers/get.sh $servers >/dev/null || exit
  exec go build "${flags[@]}" -o bin/ "$@"
fi

echo "The first run sets up the lab in $cache. It will:"
echo "- compile Fairlead"
[ $kubernetes = there ] || echo "- download Kubernetes"
[ -z "$servers" ] || echo "- unpack the servers that the tests use, without installing them"
[ $kernel = there ] || echo "- compile Linux with ip_vs, which this kernel lacks; that takes longer than all the rest"
echo "If you stop it, the next run goes on from there. Later runs start in seconds."

parts=$cache/setup
mkdir -p "$parts"
rm -f "$parts"/{programs,stale,modules,compiled,failed}

# start NAME COMMAND... runs a part in the background, and records if it fails. The part has a process group of its own,
# so that a signal ends its compilers, too.
start() {
  set -m
  { "${@:2}" </dev/null >"$parts/$1" 2>&1 || echo "$1" >>"$parts/failed"; } &
  set +m
}
stop_parts() {
  for job in $(jobs -rp); do kill -- "-$job" 2>/dev/null || true; done
}
trap stop_parts EXIT
trap 'exit 130' INT TERM

programs() {
  go list "${flags[@]}" -deps -f '{{if .Stale}}{{.ImportPath}}{{end}}' "$@" >"$parts/stale" 2>"$parts/modules" || cat "$parts/modules"
  go build "${flags[@]}" -o bin/ -v "$@" && touch "$parts/compiled"
}

# count PATTERN FILE prints the number of matching lines, also for a missing file.
count() { cat "$2" 2>/dev/null | grep -c "$1" || true; }

# Work is counted in packages of Go. Linux has kernel_files files, each of which is as much work as file_work packages.
kernel_files=863 file_work=3 link_work=100
kernel_log=$cache/build-lab-$(e2e/kernel/build.sh name)/build.log
files_before=$(count '^  CC' "$kernel_log")

progress() {
  local step='compiling Fairlead' total finished
  [ -s "$parts/programs" ] || [ -e "$parts/compiled" ] || step='downloading the modules of Go'
  total=$(($(count . "$parts/stale") + link_work))
  finished=$(count . "$parts/programs")
  if [ -e "$parts/compiled" ]; then
    finished=$total step='finishing the downloads'
    ! grep -q compiling "$parts/kubernetes" || step='compiling Kubernetes, which could not be downloaded'
  fi
  if [ $kernel = missing ]; then
    total=$((total + file_work * (kernel_files - files_before)))
    finished=$((finished + file_work * ($(count '^  CC' "$kernel_log") - files_before)))
    if [ -e "$parts/compiled" ] && [ -e "$kernel_log" ]; then step='compiling Linux'; fi
  fi
  echo "$step: $(estimate $SECONDS "$finished" $total)"
}

# apt works beside the compiler, unless go needs its certificates. It runs in the foreground, so that no failed part interrupts it.
[ -e /etc/ssl/certs/ca-certificates.crt ] || e2e/packages.sh "${sets[@]}" || exit
start programs programs "$@"
e2e/packages.sh "${sets[@]}" || exit
start kubernetes e2e/kubernetes/get.sh
[ -z "$servers" ] || start servers e2e/servers/get.sh $servers
[ $kernel = there ] || start linux e2e/kernel/get.sh

shown=0
while [ -n "$(jobs -rp)" ] && [ ! -s "$parts/failed" ]; do
  if [ -t 1 ]; then
    printf '\r\033[K%s' "$(progress)"
  elif ((SECONDS >= shown + 60)); then
    progress
    shown=$SECONDS
  fi
  sleep 1
done
[ ! -t 1 ] || printf '\r\033[K'
if [ -s "$parts/failed" ]; then
  failed=$parts/$(head -1 "$parts/failed")
  tail -n 15 "$failed" >&2
  fail "the set-up failed, and $failed has the whole output. The next run goes on from there."
fi
