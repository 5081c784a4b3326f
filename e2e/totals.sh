#!/bin/sh
# Usage: totals.sh 'TARGET...' LOG
# Reads the output of go test -v for some targets of the Makefile. It prints which checks needed another attempt, why tests
# were skipped, and last the totals.
# A test counts once, however many targets ran it, and a subtest only if it was skipped. A test is skipped if no target ran it,
# unless its last reason says "make" and names another target.
awk -v targets=" $1 " '
# The name of a package follows its results.
function settle(package,    test, key) {
	for (test in pending) {
		key = package " " test
		if (rank[pending[test]] >= rank[result[key]]) result[key] = pending[test]
		name[key] = test
		reason[key] = message[test] == "" ? "no reason is given" : message[test]
	}
	split("", pending)
	split("", message)
}
function target_of(text) {
	sub(/ NAME=/, ":", text)
	return match(text, /make (test|soak|bench)[a-z0-9-]*(:[a-z0-9-]+)?/) ? substr(text, RSTART + 5, RLENGTH - 5) : ""
}
function note_skip(key,    why, target) {
	why = reason[key]
	target = target_of(why)
	if (target != "" && !index(targets, " " target " ")) return
	total["SKIP:"]++
	if (++skips[why] <= 3) examples[why] = examples[why] " " name[key]
}

BEGIN { rank["SKIP:"] = 1; rank["PASS:"] = 2; rank["FAIL:"] = 3 }
/^=== (RUN|CONT|NAME) / { running = $3 }
match($0, /^ +[a-z0-9_]+\.go:[0-9]+: /) { message[running] = substr($0, RLENGTH + 1) }
# A check that is tried again says so by logRetry of e2e/tests.
match($0, /^ +[a-z0-9_]+\.go:[0-9]+: attempt [0-9]+: /) && !retries[running]++ {
	retried[++checks] = running
	cause[running] = substr($0, RLENGTH + 1, 200)
}
/^--- FAIL: make / { total["FAIL:"]++; next }
/^ *--- (PASS|FAIL|SKIP): / && rank[$2] > rank[pending[$3]] { pending[$3] = $2 }
/^(ok  |FAIL)\t/ { settle($2) }
END {
	settle("")
	for (key in result) {
		if (result[key] == "SKIP:") note_skip(key)
		else if (name[key] !~ /\//) total[result[key]]++
	}
	for (i = 1; i <= checks; i++) {
		test = retried[i]
		printf "Retried %s %s: %s\n", test, (retries[test] == 1 ? "once" : retries[test] " times, first"), cause[test]
	}
	for (why in skips) printf "Skipped%s%s: %s\n", examples[why], (skips[why] > 3 ? " and " (skips[why] - 3) " more" : ""), why
	printf "%d passed, %d failed, %d skipped\n", total["PASS:"], total["FAIL:"], total["SKIP:"]
}
' "$2"
