# The slow checks of this repository, each week and on request.
name: test-full
on:
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:

concurrency:
  group: test-full-${{ github.ref }}

permissions:
  contents: read

jobs:
  test-full:
    # A fork or an instructor's private clone runs these checks only on request.
    if: >-
      github.event_name == 'workflow_dispatch' ||
      (github.event.repository.visibility == 'public' && !github.event.repository.fork)
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8]
    steps:
      - uses: actions/checkout@v7
        with:
          # Some steps build the earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - run: sudo --preserve-env env "PATH=$PATH" bash .ci/run test-full SHARD=${{ matrix.shard }}/${{ strategy.job-total }}
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: logs-${{ matrix.shard }}
          path: target/test-full/*.log
