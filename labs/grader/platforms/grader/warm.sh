#!/bin/sh
# Builds everything that does not depend on a submission, for one part or for all: warm.sh [PART]
# It grades this unsolved tree, so the expected status is 1: points are missing.
cd "$(dirname "$0")" || exit 3
TIME_LIMIT='' ./grade.sh "${1:-course}" "$PWD" >/dev/null
[ $? -eq 1 ]
