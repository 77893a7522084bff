#!/usr/bin/env bash
# `make upgrades`: runs a rolling upgrade under load from each release to today's programs.
set -euo pipefail
. "$(dirname "$0")/releases.sh"

for commit in $(releases); do build_programs "$commit" tinykv-server tinykv-ctl tinyscheduler-server; done
cd "$root"
# With the test, the programs get the same features as in `make ci`, so no library is built twice.
packages=(--workspace --exclude={book,tinykv-{raft,kv,percolator,scheduler}})
cargo build --profile test "${packages[@]}" --test releases \
  --bin tinykv-server --bin tinykv-ctl --bin tinyscheduler-server
for commit in $(releases); do
  echo "Upgrading from $commit"
  UPGRADE_FROM=$cache/$commit cargo test -q "${packages[@]}" --test releases rolling -- --nocapture
done
