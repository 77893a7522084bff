#!/bin/sh
# Grades a submission: grade.sh PART SUBMISSION [--format FORMAT=FILE ...], all paths from the root.
#
# Student code runs in a jail if this kernel has what it takes. If not, the machine around it is the jail: every platform that is described here starts a
# new one for each submission. Do not use this on a machine that holds anything else.
cd "${0%/*}" || exit 3
# By itself: a build that fails is no reason to go without a jail.
labs/cargo build -p grader --bin grader || exit 3
labs/run grader grader jail || jail=--no-jail
exec labs/run grader grader grade ${jail:-} "$@"
