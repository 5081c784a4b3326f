# What is too long for each change, or needs a quiet machine. A release runs only the targets that release.yml names.
name: soak
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_call:
    inputs:
      targets:
        description: A JSON list of the targets to run, in the place of all.
        type: string
  workflow_dispatch:
permissions:
  contents: read
jobs:
  make:
    strategy:
      fail-fast: false
      matrix:
        # The first two are make soak. Each has its own machine, so that the lab's stays quiet.
        target: >-
          ${{ fromJSON(inputs.targets || '["soak-random", "soak-lab", "test-upgrade", "test-upgrade-lb",
          "test-lab NAME=keepalived", "test-chart", "test-chart-helm3", "test-alerts", "test-oldest", "dist", "test-debian-kernels",
          "test-tour NAME=ipvs FAIRLEAD_KUBERNETES_VERSION=1.30.3", "test-tour NAME=ipvs FAIRLEAD_KUBERNETES_VERSION=1.38.0"]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: 340 # GitHub ends a job after 360
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # test-upgrade builds the released commits
          persist-credentials: false
      - uses: actions/setup-go@d8cbb8045d7f43706b9177cceb36c1f91a6644d5 # v7.1.0
        with:
          go-version: 1.27.x
          check-latest: true
          cache: false # root writes there
      - uses: actions/cache/restore@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          path: ~/.cache/fairlead
          key: lab-${{ hashFiles('e2e/kernel/**', 'e2e/kubernetes/**', 'e2e/digests') }}
      # The lab needs root.
      - run: sudo env CI=true "PATH=$PATH" "FAIRLEAD_CACHE=$HOME/.cache/fairlead" make ${{ matrix.target }}
          FAIRLEAD_TRAEFIK_RELEASES=https://github.com/traefik/traefik/releases/download
      - name: Full log of make test
        if: failure()
        run: cat bin/test*-logs/*.log || true
