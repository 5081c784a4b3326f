#!/usr/bin/env bash
# Usage: account.sh TIMES LOG...
# Prints where .ci/run has spent its time, and ends with the retries, skips and totals of totals.sh for all logs together.
# TIMES has the lines of timed.sh in the order in which the commands ended, so the targets of test.sh come before their step.
set -uo pipefail
export LC_ALL=C
times=$1
log=$(mktemp)
trap 'rm -f "$log"' EXIT
cat "${@:2}" >"$log" 2>/dev/null # after a failure, the later logs are missing

print_parts() {
  awk -F'|' '
  function row(name, wall, cpu, note) {
    return sprintf("%-34s %7.0f %7.0f%s\n", name, wall, cpu, note == "" ? "" : "  " note)
  }
  function own_row(indent) { return row(indent $2, $4, $5 + $6, $3 == 0 ? "" : "failed") }
  function print_lane(lane) {
    if (!(lane in rows)) return
    printf "%s%s", row("  lane of " lane, wall[lane], cpu[lane], lane == last ? "ended last" : ""), rows[lane]
  }

  BEGIN { printf "%-34s %7s %7s\n", "part", "wall s", "CPU s" }
  $1 == "alone" { rows[$1] = rows[$1] own_row("  ") }
  $1 == "computing" || $1 == "labs" {
    rows[$1] = rows[$1] own_row("    ")
    wall[$1] += $4
    cpu[$1] += $5 + $6
    last = $1
  }
  $1 == "step" || $1 == "total" {
    printf "%s%s", own_row(""), ("alone" in rows ? rows["alone"] : "")
    print_lane("computing")
    print_lane("labs")
    split("", rows)
    split("", wall)
    split("", cpu)
  }' "$times"
}

# The time of a test leaves out its parallel subtests, so a test counts for at least as much as its slowest subtest.
print_slowest() {
  awk '
  /^ *--- (PASS|FAIL): [^ ]+ \([0-9.]+s\)/ {
    split($3, path, "/")
    seconds = substr($4, 2) + 0
    if (seconds > took[path[1]]) took[path[1]] = seconds
  }
  /^(ok  |FAIL)\t/ {
    sub(/^github.com\/fairlead\/fairlead\//, "", $2)
    for (test in took) printf "%7.0f s  %s in %s\n", took[test], test, $2
    split("", took)
  }' "$log" | sort -rn | sed -n '1s/^/\nThe slowest tests:\n/; 1,10p'
}

model=$(sed -n '/^model name/{s/.*: //p;q}' /proc/cpuinfo)
printf '\nThe time of this run, on %d CPUs (%s):\n' "$(nproc)" "${model:-$(uname -m)}"
print_parts
print_slowest

# A step that fails without a failed test, such as make lint, counts as one failure.
if grep -q '^total|[^|]*|[^0]' "$times" && ! grep --text --quiet '^--- FAIL: ' "$log"; then
  echo '--- FAIL: make (a step)' >>"$log"
fi
totals=$("$(dirname "$0")/totals.sh" "$(cut -d'|' -f2 "$times" | paste -sd' ')" "$log")
echo
grep --quiet '^Retried ' <<<"$totals" || echo 'No check needed another attempt.'
echo "$totals"
