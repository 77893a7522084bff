#!/bin/sh
# Grades one submission: grade.sh PART SUBMISSION [--format FORMAT=FILE ...]
# The exit status is that of `grader grade`: 0 to 2 for a result, and 3 if the grader itself failed.
#
# TIME_LIMIT, if set, is the number of seconds that this script may take, including the build of the grader.
# With TESTS=unit, only the unit tests run, and the result is not a grade. The default is TESTS=all.
#
# On a kernel without Landlock, student code can read and write this machine's files. The supported platforms
# start a new machine or container for each submission. Do not run this on a machine that holds anything else.
started=$(date +%s)
case ${TIME_LIMIT:-} in
*[!0-9]* | 0?*)
    echo "TIME_LIMIT is '$TIME_LIMIT': set it to a whole number of seconds, such as 600" >&2
    exit 3
    ;;
esac
case ${TESTS:-all} in
all) ;;
unit) set -- --unit-tests "$@" ;;
*)
    echo "TESTS is '$TESTS': set it to unit or all" >&2
    exit 3
    ;;
esac
course=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd) || exit 3

# Cargo would rebuild the grader in every new checkout, because it compares the times of files. So the program is
# kept under a checksum of its sources.
sources=$(cd "$course" && find Cargo.toml Cargo.lock rust-toolchain.toml labs kv/cli tests/verdict -type f \
    ! -name stamped.toml ! -name open.zip ! -path 'labs/parts/*' |
    LC_ALL=C sort | tr '\n' '\0' | xargs -0 cat | cksum | tr ' ' -)
grader=$course/target/grader/program-$sources
if [ ! -x "$grader" ]; then
    built=$(cd "$course" &&
        sh labs/cargo build --profile quick -p grader --bin grader --message-format=json-render-diagnostics |
        sed -n 's/.*"executable":"\([^"]*\)".*/\1/p' | tail -n 1)
    [ -n "$built" ] && mkdir -p "$course/target/grader" && rm -f "$course"/target/grader/program-* &&
        cp "$built" "$grader.$$" && mv "$grader.$$" "$grader" || exit 3
fi

"$grader" jail >&2 || set -- --no-jail "$@"
if [ -n "${TIME_LIMIT:-}" ]; then
    left=$((TIME_LIMIT - ($(date +%s) - started)))
    if [ "$left" -lt 1 ]; then
        echo "building the grader used all of TIME_LIMIT ($TIME_LIMIT s): build it beforehand with warm.sh" >&2
        exit 3
    fi
    set -- --time-limit "$left" "$@"
fi
exec "$grader" grade --course "$course" "$@"
