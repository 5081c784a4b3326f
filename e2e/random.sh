#!/usr/bin/env bash
# Runs all random tests and all fuzz targets with new seeds, and goes on after a failure.
# Usage: random.sh SEED TIME [kernel]   TIME is a number with s, m or h. "kernel" adds the random tests that need the lab's kernel.
# The stories get four fifths of the time, because they find the most faults. The fuzz targets and the other tests get a tenth each,
# but each runs at least once. The time for compiling is extra.
set -uo pipefail
cd "$(dirname "$0")/.." || exit
seed=${1:-} go=${GO:-go} failed=()

if ! [[ $seed =~ ^[0-9]+$ && ${2:-} =~ ^([1-9][0-9]*)([smh])$ ]]; then
  echo "SEED is \"$seed\" and FOR is \"${2:-}\": set SEED to a whole number, and FOR to a time such as 90s, 10m or 2h" >&2
  exit 2
fi
declare -A unit=([s]=1 [m]=60 [h]=3600)
seconds=$((BASH_REMATCH[1] * unit[${BASH_REMATCH[2]}])) seed=$((10#$seed))

log=$(mktemp) || exit
trap 'rm -f "$log"' EXIT

# search PATTERN prints the matches in test files as FILE:MATCH.
search() { grep -rEo --include='*_test.go' "$1" ./cmd ./e2e ./pkg | sort -u; }
uses_seeds='"github.com/fairlead/fairlead/pkg/seeds"'

# A round plays the default number of seeds of each test. The first round runs whole packages, to learn which tests are random.
play_rounds() {
  local packages pattern=. round=0 end=$((SECONDS + seconds / 10))
  packages=$(search "$uses_seeds" | sed 's|/[^/]*_test\.go:.*||' | sort -u | grep -vxE '\./e2e/(scripts|stories/inlab)')
  while ((round == 0 || SECONDS < end)); do
    echo "Random tests, from seed $((seed + round * 10000))"
    # shellcheck disable=SC2086
    if ! FAIRLEAD_SEED=$((seed + round * 10000)) FAIRLEAD_LONG=1 "$go" test -count=1 -timeout 0 -v -run "$pattern" $packages >"$log" 2>&1; then
      e2e/failures.sh "$log"
      grep -o 'To repeat seed .*' "$log"
      grep -E '^(--- FAIL|FAIL\s)' "$log"
      failed+=("the random tests")
      return
    fi
    pattern="^($(sed -n 's/.*Random test \(\w*\) starts at seed.*/\1/p' "$log" | sort -u | paste -sd'|'))\$"
    round=$((round + 1))
  done
  grep -E '^ok\s' "$log"
}

play_in_kernel() {
  local packages
  packages=$(search "$uses_seeds" | sed -n 's|/kernel[^/]*_test\.go:.*||p' | sort -u | paste -sd' ')
  FAIRLEAD_SEED=$seed make --no-print-directory test-kernel KERNEL_PACKAGES="$packages" ||
    failed+=("FAIRLEAD_SEED=$seed make test-kernel")
}

# go test prints the command that repeats a failure, and saves the input in the package's testdata.
fuzz() {
  local targets target name
  mapfile -t targets < <(search '^func Fuzz\w*')
  for target in "${targets[@]}"; do
    name=${target##* }
    echo "$name in ${target%/*}"
    "$go" test -run '^$' -fuzz "^$name\$" -fuzztime "$((seconds / 10 / ${#targets[@]} + 1))s" "${target%/*}" ||
      failed+=("$name in ${target%/*}")
  done
}

play_rounds
if [ "${3:-}" = kernel ]; then
  play_in_kernel
else
  echo "NOT RUN: the random tests that need ip_vs. Run make setup first."
fi
fuzz
FAIRLEAD_SEED=$seed "$go" test -count=1 -timeout 0 ./e2e/scripts -v -run '^TestStories$' -for "$(((seconds * 4 + 4) / 5))s" ||
  failed+=("the stories")

((${#failed[@]} == 0)) || { printf 'Failed: %s\n' "${failed[@]}"; exit 1; }
