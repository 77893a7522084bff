#!/usr/bin/env bash
# Writes a fixture for formats.rs to the file $1, with the programs in PATH. cluster-format-1.tar.gz is from 50af263.
set -euo pipefail
out=$(realpath "$1")
cd "$(mktemp -d)"
export TINYKV_SCHEDULER=127.0.0.1:22379
tinyscheduler-server --addr $TINYKV_SCHEDULER --path data/scheduler --replicas 2 &
for n in 1 2; do
  tinykv-server --addr 127.0.0.1:2216$n --status-addr= --path data/store$n --scheduler $TINYKV_SCHEDULER &
  sleep 3
done
tinykv-server --standalone --addr 127.0.0.1:22169 --status-addr= --path data/standalone &
for key in {a..z}; do tinykv-ctl put "$key" 1; done
tinykv-ctl region split --raw m
tinykv-ctl config moves-max 9
sleep 3
kill $(jobs -p)
wait
tar -cSzf "$out" --owner=0 --group=0 data
