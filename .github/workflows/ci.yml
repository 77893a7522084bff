# The checks of this repository. The students' workflow is in labs/grader/platforms.
name: ci
on:
  push:
    branches: [main]
  pull_request:

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # The tests of full disks mount a file system, which needs root.
      - run: sudo --preserve-env env "PATH=$PATH" bash .ci/run
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: logs
          path: |
            target/test/*.log
            target/ci/*.log
