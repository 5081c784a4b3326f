#!/usr/bin/env bash
# Sets up the lab, runs targets of the Makefile that have Go tests, and goes on after a failure. It prints a line for each target,
# then the failures, and last the totals of totals.sh. A target that fails without a failed test counts as one failure.
# Usage: test.sh LOG 'FIRST...' 'COMPUTING...' 'WAITING...' ['SHARED...']
# The FIRST targets run alone. The WAITING ones leave the CPUs mostly idle, so the COMPUTING ones run beside them.
# Each SHARED target is a lab that follows in whichever of these two lanes is free first. So at most two labs run at once.
# Where no lab can run, only the COMPUTING targets do. That is a failure if CI is set.
# TARGET:NAME stands for make TARGET NAME=NAME.
# IPVS=no: the labs run on this kernel, although it has no ip_vs
# LEFT_OUT: what only make test-all runs, for the last lines
# LOW_PRIORITY: the command that gives the COMPUTING targets their priority
# TIMES: the file in which timed.sh records the time of each target
set -uo pipefail
log=$1 first=$2 computing=$3 waiting=$4 shared=${5:-}
parts=${log%.log}-logs
rm -rf "$log" "$parts"
mkdir -p "$parts" || exit

here=$(dirname "$0")
targets="$first $computing $waiting $shared"

# A later target may run what this one has skipped, so skips count only at the end.
totals() { "$here/totals.sh" '' "$1" | sed -n '$s/, [0-9]* skipped//p'; }

report() { printf '%3d min  %-26s %s\n' $((SECONDS / 60)) "$1" "$2"; }

# progress TARGET reads the results of tests, and prints a line every five minutes.
progress() {
  local shown=$SECONDS
  while read -r _; do
    ((SECONDS >= shown + 300)) || continue
    report "$1" "$(totals "$parts/$1.log") so far"
    shown=$SECONDS
  done
}

# run LANE 'TARGET...' [COMMAND...] makes one target after the other. COMMAND starts make.
run() {
  local target part
  for target in $2; do
    mkdir "$parts/$target.taken" 2>/dev/null || continue # by the other lane
    part=$parts/$target.log
    # shellcheck disable=SC2086
    "$here/timed.sh" "$1" "$target" "${@:3}" \
      make -j1 --no-print-directory --old-file=setup ${target/:/ NAME=} TEST_ARGS=-v </dev/null 2>&1 |
      tee "$part" | grep --text --line-buffered '^--- ' | progress "$target"
    if [ "${PIPESTATUS[0]}" = 0 ]; then
      touch "$parts/$target.ok"
    elif ! grep --text --quiet '^--- FAIL: ' "$part"; then
      echo "--- FAIL: make $target" >>"$part"
    fi
    report "$target" "$(totals "$part")"
  done
}

status=0 ipvs=ipvs setup=setup
[ "${IPVS:-}" != no ] || ipvs='' setup=setup-without-ipvs
obstacle=$("$here/preflight.sh" $ipvs 2>&1)
case $? in
  0)
    obstacle=''
    "$here/timed.sh" alone $setup make --no-print-directory $setup || obstacle='The set-up of the lab has failed.' status=1
    ;;
  1) [ "${CI:-false}" = false ] || status=1 ;;
  *) echo "$obstacle" >&2; exit 1 ;;
esac
if [ -n "$obstacle" ]; then
  obstacle="NOT RUN: ${first:+$first }$waiting${shared:+ $shared}"$'\n'$(head -2 <<<"$obstacle")
  printf '%s\nOnly the tests without a lab will run.\n' "$obstacle"
  first='' waiting='' shared=''
fi

echo "The tests write their output to $parts."
run alone "$first"
lane_of_computing() {
  # shellcheck disable=SC2086
  run computing "$computing" ${LOW_PRIORITY:-nice -n 19}
  run computing "$shared"
}
# Unlike a job in the background, both sides of a pipe end at Ctrl-C.
{ lane_of_computing >&3 3>&- | run labs "$waiting $shared" 3>&-; } 3>&1

for target in $first $computing $waiting $shared; do
  cat "$parts/$target.log" >>"$log"
  [ ! -e "$parts/$target.ok" ] || continue
  status=1
  printf '\nmake %s failed:\n' "${target/:/ NAME=}"
  "$here/failures.sh" "$parts/$target.log"
done
printf '\nThe full log is %s.\n' "$log"
[ -z "$obstacle" ] || echo "$obstacle"
[ -z "${LEFT_OUT:-}" ] || printf 'Not run: %s.\nmake test-all runs them, too.\n' "$LEFT_OUT"
"$here/totals.sh" "$targets" "$log"
exit $status
