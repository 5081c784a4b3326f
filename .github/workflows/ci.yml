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
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@d8cbb8045d7f43706b9177cceb36c1f91a6644d5 # v7.1.0
        with:
          # go.mod names the oldest release of Go that works, not the one with all fixes.
          go-version: 1.27.x
          check-latest: true
      - uses: actions/cache@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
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
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@d8cbb8045d7f43706b9177cceb36c1f91a6644d5 # v7.1.0
        with:
          go-version: 1.27.x
          check-latest: true
      - run: sudo modprobe -a ip_vs ip_vs_mh
      - run: make e2e-kind
