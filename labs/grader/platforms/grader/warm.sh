#!/bin/sh
# Builds everything that can be built without a submission, for a part or for all: warm.sh [PART]
# The course as it was handed out is one in which nothing is written yet.
cd "${0%/*}" || exit 3
./grade.sh "${1:-course}" "$PWD" >/dev/null
[ $? -eq 1 ]
