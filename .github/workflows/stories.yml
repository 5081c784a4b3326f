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
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with:
          persist-credentials: false
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with:
          go-version: 1.27.x
          check-latest: true
          cache: false # root writes there
      - uses: actions/cache/restore@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        with:
          path: ~/.cache/fairlead
          key: lab-${{ hashFiles('e2e/kernel/**', 'e2e/kubernetes/**', 'e2e/digests') }}
      # The lab needs root.
      - run: sudo env "PATH=$PATH" "FAIRLEAD_CACHE=$HOME/.cache/fairlead" make ${{ matrix.target }}
