# New stories in the lab, scripts under the race detector, and the tests on arm64.
# They may find an old fault at any time, so no release waits for them.
name: stories
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  make:
    strategy:
      fail-fast: false
      matrix:
        target:
          - test-stories-lab
          - test-scripts-race
          - test-arm64
    runs-on: ubuntu-24.04
    timeout-minutes: 340 # GitHub ends a job after 360
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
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
      - run: sudo env "PATH=$PATH" "FAIRLEAD_CACHE=$HOME/.cache/fairlead" make ${{ matrix.target }}
