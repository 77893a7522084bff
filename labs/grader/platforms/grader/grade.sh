#!/bin/sh
# Grades one submission: grade.sh PART SUBMISSION [--format FORMAT=FILE ...]
# The exit status is that of `grader grade`: 0 to 2 for a result, and 3 if the grader itself failed.
#
# TIME_LIMIT, if set, is the number of seconds that this script may take, including the build of the grader.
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
course=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd) || exit 3
grader=$(cd "$course" && sh labs/cargo build -p grader --bin grader --message-format=json-render-diagnostics |
    sed -n 's/.*"executable":"\([^"]*\)".*/\1/p' | tail -n 1)
[ -n "$grader" ] || exit 3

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
