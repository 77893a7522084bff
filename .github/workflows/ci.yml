# The checks of this repository. The students' workflow is in labs/grader/platforms.
name: ci
on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

permissions:
  contents: read

jobs:
  ci:
    # An instructor's private clone needs its minutes for the grades, so it runs these checks only on request.
    if: github.event_name == 'workflow_dispatch' || github.event.repository.visibility == 'public'
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - uses: Swatinem/rust-cache@v2
      - run: sudo --preserve-env env "PATH=$PATH" bash .ci/run
      # The cache is saved without root.
      - run: sudo chown -R "$USER" target ~/.cargo
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: logs
          path: |
            target/test/*.log
            target/ci/*.log
