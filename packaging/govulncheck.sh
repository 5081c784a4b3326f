#!/usr/bin/env bash
# Runs govulncheck, which has no option to excuse an entry. Any other finding, and any failure of the tool, still fails.
# Usage: govulncheck.sh GOVULNCHECK ARGUMENT...
set -uo pipefail
excused=GO-2026-4736
reason='the entry marks every version of GoBGP, although 4.4.0 has the correction'
status_of_findings=3

report=$("$@")
status=$?
printf '%s\n' "$report"
found=$(sed -n 's/^Vulnerability #[0-9]*: //p' <<<"$report")
if [ "$status" = "$status_of_findings" ] && [ "$found" = "$excused" ]; then
  echo "The only finding, $excused, is excused: $reason."
  exit 0
fi
exit "$status"
