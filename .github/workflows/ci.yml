name: ci
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      - uses: actions/setup-go@d35c59abb061a4a6fb18e82ac0862c26744d6ab5 # v5.5.0
        with:
          # go.mod names the oldest release of Go that works, not the one with all fixes.
          go-version: 1.26.x
          check-latest: true
      - uses: actions/cache@5a3ec84eff668545956fd18022155c47e93e2684 # v4.2.3
        with:
          path: ~/.cache/fairlead
          key: lab-${{ hashFiles('e2e/kernel/**', 'e2e/kubernetes/**') }}
      # The lab needs root. The actions restore and save their caches as the runner's user.
      - run: |
          sudo env "PATH=$PATH" "FAIRLEAD_CACHE=$HOME/.cache/fairlead" \
            "GOCACHE=$(go env GOCACHE)" "GOMODCACHE=$(go env GOMODCACHE)" bash .ci/run
      - run: sudo chown -R "$(id -u):$(id -g)" ~/.cache "$(go env GOMODCACHE)"
  kind:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      - uses: actions/setup-go@d35c59abb061a4a6fb18e82ac0862c26744d6ab5 # v5.5.0
        with:
          go-version: 1.26.x
          check-latest: true
      - run: sudo modprobe -a ip_vs ip_vs_mh
      - run: make e2e-kind
