#!/usr/bin/env bash
# `make upgrades`: runs a rolling upgrade under load from each release to today's programs.
set -euo pipefail
. "$(dirname "$0")/releases.sh"

for commit in $(releases); do build_programs "$commit" tinykv-server tinykv-ctl tinyscheduler-server; done
cd "$root"
# With the test, the programs get the same features as in `make test`, so no library is built twice.
cargo build --profile test --workspace --exclude book --test releases \
  --bin tinykv-server --bin tinykv-ctl --bin tinyscheduler-server
for commit in $(releases); do
  echo "Upgrading from $commit"
  UPGRADE_FROM=$cache/$commit cargo test -q --workspace --exclude book --test releases rolling -- --nocapture
done
