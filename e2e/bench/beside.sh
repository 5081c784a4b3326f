#!/usr/bin/env bash
# Measures today's programs beside those of a release, and prints a table. Two labs at once would slow each
# other down. So labs of the two versions take turns, with five strikes of each fault, and every second round has the reverse order.
# Usage: beside.sh LAB RELEASE STRIKES BENCHMARK [FLAG...]   RELEASE is a directory from e2e/release.sh; the flags are for lab run
set -euo pipefail
lab=$(realpath "$1") release=$2 strikes=$3 benchmark=$4 lab_flags=("${@:5}")
cd "$(dirname "$0")"
out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT
go test -c -o "$out/bench" .

play() { # version strikes
  local flags=(--nodes 3 --kube-proxy none --quiet "${lab_flags[@]}")
  [ "$1" = today ] || flags+=(--release "$release")
  echo "$1:" >&2
  FAIRLEAD_E2E=1 FAIRLEAD_RUNS=$2 FAIRLEAD_STRIKES=$out/$1 "$lab" run "${flags[@]}" -- \
    "$out/bench" -test.run '^$' -test.bench "$benchmark" -test.benchtime 1x -test.timeout 60m >&2
}

order=(release today)
for ((left = strikes; left > 0; left -= 5)); do
  for version in "${order[@]}"; do play "$version" $((left < 5 ? left : 5)); done
  order=("${order[1]}" "${order[0]}")
done

median_and_worst() { # version figure
  awk -F '\t' -v figure="$2" '$1 == figure { print $2 }' "$out/$1" | sort -n |
    awk '{ ms[NR] = $1 } END { printf "%.0f, %d", (ms[int((NR + 1) / 2)] + ms[int(NR / 2) + 1]) / 2, ms[NR] }'
}
echo "| median and worst | today | release |"
echo "|---|---|---|"
cut -f 1 "$out/today" | awk '!seen[$0]++' | while read -r figure; do
  echo "| $figure | $(median_and_worst today "$figure") | $(median_and_worst release "$figure") |"
done
