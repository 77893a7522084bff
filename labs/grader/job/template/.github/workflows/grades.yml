# Collects and grades the class, and commits the results. docs/src/staff-job.md describes the job and its secrets.
name: grades
on:
  # GitHub may start a run hours late, most often at the full hour. A run without work is billed as a minute.
  schedule:
    - cron: "7 * * * *"
  push:
    paths: ["class/**"]
  workflow_dispatch:
    inputs:
      feedback:
        description: A part, such as 2aa, whose feedback to push to the students' repositories

# By default, a new run cancels the waiting one, which may be a request for feedback.
concurrency:
  group: grades
  queue: max

permissions:
  contents: write

jobs:
  grades:
    if: github.ref_name == github.event.repository.default_branch
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      VISIBILITY: ${{ github.event.repository.visibility }}
      IS_FORK: ${{ github.event.repository.fork }}
      OPTIONS: ${{ github.event_name != 'schedule' && '--all' || '' }}
      FEEDBACK: ${{ inputs.feedback }}
    steps:
      - uses: actions/checkout@v7
        with:
          sparse-checkout: labs/grader/job
      - id: check
        env:
          COURSE_KEY: ${{ secrets.COURSE_KEY }}
        run: labs/grader/job/run --check ${OPTIONS:+"$OPTIONS"} >>"$GITHUB_OUTPUT"
      - if: steps.check.outputs.work
        uses: actions/cache/restore@v6
        with:
          path: |
            target/grader
            ~/.cargo/registry
            ~/.rustup/toolchains/1.*
          key: class-${{ github.run_id }}
          restore-keys: class-
      - if: steps.check.outputs.work
        env:
          COURSE_KEY: ${{ secrets.COURSE_KEY }}
          CLASS_TOKEN: ${{ secrets.CLASS_TOKEN }}
        run: labs/grader/job/run ${OPTIONS:+"$OPTIONS"}
      # Any run may have built another part.
      - if: "!cancelled() && steps.check.outputs.work"
        uses: actions/cache/save@v6
        with:
          path: |
            target/grader
            ~/.cargo/registry
            ~/.rustup/toolchains/1.*
          key: class-${{ github.run_id }}
