# Grades each push that changes the code. The result is feedback only: the owner of a repository can change
# this file, so the instructor's own grading is what counts.
#
# The grader is the public repository `grader` of the same owner. The variables GRADER (such as
# my-course/grader) and PART (such as 2b) override the defaults. GitHub Free does not pass organisation
# variables to private repositories.
name: grade
on:
  push:
    branches: ["**"]
    paths: ["raft/**", "kv/**", "scheduler/**", ".github/workflows/grade.yml"]
  workflow_dispatch:

# A new push cancels the run for the previous one, which saves runner minutes.
concurrency:
  group: grade-${{ github.ref }}
  cancel-in-progress: true

permissions:
  contents: read

jobs:
  grade:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      PART: ${{ vars.PART || '{{part}}' }}
      # In seconds. Tests that have not run by then score 0.
      TIME_LIMIT: 1800
    steps:
      - uses: actions/checkout@v4
        with:
          path: submission
          persist-credentials: false
      - uses: actions/checkout@v4
        with:
          repository: ${{ vars.GRADER || format('{0}/grader', github.repository_owner) }}
          path: grader
          persist-credentials: false
      - uses: actions/cache/restore@v4
        id: cache
        with:
          path: grader/target
          key: grader-${{ env.PART }}-${{ hashFiles('grader/Cargo.lock') }}
      # The cache is saved before grading, because a job with missing points fails and would not save it.
      - if: steps.cache.outputs.cache-hit != 'true'
        run: grader/warm.sh "$PART"
      - if: steps.cache.outputs.cache-hit != 'true'
        uses: actions/cache/save@v4
        with:
          path: grader/target
          key: ${{ steps.cache.outputs.cache-primary-key }}
      - name: grade
        run: >
          grader/grade.sh "$PART" "$GITHUB_WORKSPACE/submission" --json "$GITHUB_WORKSPACE/result.json"
          --format "summary=$GITHUB_STEP_SUMMARY" --format annotations=-
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: result
          path: result.json
