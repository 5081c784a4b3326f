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
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with:
          # go.mod names the oldest release of Go that works, not the one with all fixes.
          go-version: 1.27.x
          check-latest: true
      - uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        with:
          path: ~/.cache/fairlead
          key: lab-${{ hashFiles('e2e/kernel/**', 'e2e/kubernetes/**', 'e2e/digests') }}
      # The lab needs root. The actions restore and save their caches as the runner's user.
      - run: |
          sudo env "PATH=$PATH" "FAIRLEAD_CACHE=$HOME/.cache/fairlead" \
            "GOCACHE=$(go env GOCACHE)" "GOMODCACHE=$(go env GOMODCACHE)" bash .ci/run
      - name: Full log of make test
        if: failure()
        run: cat bin/test*-logs/*.log || true
      - run: sudo chown -R "$(id -u):$(id -g)" ~/.cache "$(go env GOMODCACHE)"
  kind:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with:
          go-version: 1.27.x
          check-latest: true
      - run: sudo modprobe -a ip_vs ip_vs_mh
      - run: make e2e-kind
