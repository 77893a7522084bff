# Runs the unit tests for each push that changes the code, and all tests when it is started by hand. The result is
# feedback only: the owner of a repository can change this file, so the instructor's own grading is what counts.
#
# The grader is the public repository `grader` of the same owner. The variables GRADER (such as
# my-course/grader), PART (such as 2b) and TESTS (`all`, to grade each push in full) override the defaults.
# GitHub Free does not pass organisation variables to private repositories.
name: grade
on:
  push:
    branches: ["**"]
    paths: ["raft/**", "kv/**", "scheduler/**", ".github/workflows/grade.yml"]
  workflow_dispatch:

# A new push cancels the run for the previous one, which saves runner minutes.
concurrency:
  group: grade-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

permissions:
  contents: read

jobs:
  grade:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      TESTS: ${{ github.event_name == 'workflow_dispatch' && 'all' || vars.TESTS || 'unit' }}
      # In seconds. Tests that have not run by then score 0.
      TIME_LIMIT: 1800
    steps:
      - uses: actions/checkout@v7
        with:
          path: submission
          persist-credentials: false
      - uses: actions/checkout@v7
        with:
          repository: ${{ vars.GRADER || format('{0}/grader', github.repository_owner) }}
          path: grader
          persist-credentials: false
      # The part is not in this file, because a student's token may lack the right to push a changed workflow.
      - name: choose the part
        env:
          CHOSEN: ${{ vars.PART }}
        run: echo "PART=${CHOSEN:-$(tr -d '[:space:]' <submission/labs/graded-part)}" >>"$GITHUB_ENV"
      # The key has the content of all code, so that each published correction is built once and not for each push.
      - uses: actions/cache/restore@v6
        id: cache
        with:
          path: |
            grader/target/grader
            ~/.cargo/registry
            ~/.rustup/toolchains/1.*
          key: grader-${{ env.PART }}-${{ env.TESTS }}-${{ hashFiles('grader/**/*.rs', 'grader/**/*.toml', 'grader/Cargo.lock', 'grader/labs/**') }}
          restore-keys: grader-${{ env.PART }}-${{ env.TESTS }}-
      # The cache is saved before grading, because a job with missing points fails and would not save it.
      - if: steps.cache.outputs.cache-hit != 'true'
        run: grader/warm.sh "$PART"
      - if: steps.cache.outputs.cache-hit != 'true'
        uses: actions/cache/save@v6
        with:
          path: |
            grader/target/grader
            ~/.cargo/registry
            ~/.rustup/toolchains/1.*
          key: ${{ steps.cache.outputs.cache-primary-key }}
      - if: env.TESTS == 'unit'
        run: >
          echo 'This job runs **only the unit tests**. For all tests, open *Actions*, choose *grade*, and press
          *Run workflow*.' >>"$GITHUB_STEP_SUMMARY"
      - name: grade
        run: >
          grader/grade.sh "$PART" "$GITHUB_WORKSPACE/submission" --json "$GITHUB_WORKSPACE/result.json"
          --format "summary=$GITHUB_STEP_SUMMARY" --format annotations=-
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: result
          path: result.json
