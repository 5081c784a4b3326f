#!/bin/sh
# Usage: failures.sh LOG
# Prints the failed tests in the output of go test -v, each with its last own lines. Those have the cause, and
# the logs of the programs would hide them.
awk '
/^=== RUN/ && $3 !~ /\// { count = 0 }
/^ +[a-z_]+_test\.go:[0-9]+:/ && !/ 0 of [0-9]+ / { own[count++] = substr($0, 1, 400) }
/^--- FAIL/ {
	print
	for (i = count > 12 ? count - 12 : 0; i < count; i++) print own[i]
}
' "$1" | head -n 50
