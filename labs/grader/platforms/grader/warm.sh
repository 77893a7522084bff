#!/bin/sh
# Builds everything that does not depend on a submission: warm.sh [PART...]
# Name each part or group of parts as it will be graded. The default is `course`. TESTS is as for grade.sh.
cd "$(dirname "$0")" || exit 3
[ $# -gt 0 ] || set -- course
for part; do
    # This tree is unsolved, so the expected status is 1: points are missing.
    TIME_LIMIT='' ./grade.sh "$part" "$PWD" >/dev/null
    [ $? -eq 1 ] || exit 1
done
# With the dependencies of all test suites, other parts can be built without a network.
cargo tree --quiet --edges no-dev --workspace >/dev/null
