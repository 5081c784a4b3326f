#!/usr/bin/env bash
# Usage: timed.sh LANE NAME COMMAND...
# Runs a command. If TIMES names a file, it adds a line for account.sh: LANE|NAME|status|wall|user|system, with times in seconds.
[ -n "${TIMES:-}" ] || exec "${@:3}"
TIMEFORMAT='%R|%U|%S'
# time writes to the shell's standard error, and the command keeps the real one.
{ took=$({ time "${@:3}" >&4 2>&5 4>&- 5>&-; } 2>&1); } 4>&1 5>&2
status=$?
took=${took##*$'\n'} # after a crash, the shell's message comes first
echo "$1|$2|$status|${took//,/.}" >>"$TIMES"
exit $status
