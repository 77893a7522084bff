#!/usr/bin/env bash
# `make upgrades`: runs a rolling upgrade under load from the last release to today's programs.
set -euo pipefail
. "$(dirname "$0")/releases.sh"

commit=$(releases | tail -n 1)
build_programs "$commit" tinykv-server tinykv-ctl tinyscheduler-server
cd "$root"
# With the test, the programs get the same features as in `make ci`, so no library is built twice.
packages=(--workspace --exclude={book,tinykv-{raft,kv,percolator,scheduler}})
cargo build --profile test "${packages[@]}" --test formats \
  --bin tinykv-server --bin tinykv-ctl --bin tinyscheduler-server
echo "Upgrading from $commit"
UPGRADE_FROM=$cache/$commit cargo test -q "${packages[@]}" --test formats rolling -- --nocapture
