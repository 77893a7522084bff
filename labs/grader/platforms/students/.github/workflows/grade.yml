# Grades every push. What counts in the end is the grading of those who teach: whoever owns a repository can change this file.
#
# Set two variables for the organisation: GRADER, the repository made of the folder `grader` (as in my-course/grader), and PART, what is
# graded (as in 2b).
name: grade
on: [push, workflow_dispatch]

permissions:
  contents: read

jobs:
  grade:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env:
      PART: ${{ vars.PART || '{{part}}' }}
    steps:
      - uses: actions/checkout@v4
        with:
          path: submission
          persist-credentials: false
      - uses: actions/checkout@v4
        with:
          repository: ${{ vars.GRADER }}
          path: grader
          persist-credentials: false
      - uses: actions/cache/restore@v4
        id: cache
        with:
          path: grader/target
          key: grader-${{ env.PART }}-${{ hashFiles('grader/Cargo.lock') }}
      # Saved here, and not at the end: a job that misses points saves nothing.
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
