#!/usr/bin/env bash
# Writes fixtures/COMMIT with the programs of a released commit: write-fixtures.sh COMMIT [STEP...]
#
# The steps are `data`, `snapshot`, `plan` and `grades`; the default is all of them, in this order.
# Needs curl with HTTP/2, and jq.
set -euo pipefail
. "$(dirname "$0")/releases.sh"

commit=${1:?usage: write-fixtures.sh COMMIT [STEP...]}
out=$here/fixtures/$commit
work=$cache/fixtures
source=$work/source
export PATH=$cache/$commit:$PATH CARGO_TARGET_DIR=$cache/build LC_ALL=C

has_file() { [ -e "$source/$1" ]; }
has_command() { tinykv-ctl --help | grep -E -e "^ *$1( |$)" >/dev/null; }

# retry COMMAND...: repeats a command until it succeeds, for at most two minutes.
retry() {
  local deadline=$((SECONDS + 120))
  until "$@"; do
    [ $SECONDS -lt $deadline ] || { echo "timed out: $*" >&2; exit 1; }
    sleep 0.1
  done
}

# address LOG PREFIX: prints the address that a server announces after PREFIX.
address() {
  retry grep -qs "^$2" "$1"
  grep "^$2" "$1" | grep -o '127[0-9.]*:[0-9]*'
}

# start_store N [ADDRESS]
start_store() {
  tinykv-server --config store.toml --path "data/store$1" --scheduler "$TINYKV_SCHEDULER" \
    --addr "${2:-127.0.0.1:0}" --status-addr 127.0.0.1:0 >"store$1.log" 2>&1 &
  stores[$1]=$!
}

# start_cluster STORES: starts a new cluster in a new current directory, and writes the keys `a` to `z`.
start_cluster() {
  cd "$(mktemp -d "$work/cluster.XXXX")"
  printf '%s\n' '[server]' 'reserve_bytes = 0' '[raftstore]' 'raft_log_gc_ticks = 5' \
    'raft_log_gc_threshold = 5' 'raft_log_gc_count_limit = 10' 'store_heartbeat_ticks = 5' >store.toml
  tinyscheduler-server --addr 127.0.0.1:0 --path data/scheduler --replicas "$1" >scheduler.log 2>&1 &
  TINYKV_SCHEDULER=$(address scheduler.log 'scheduler listens')
  export TINYKV_SCHEDULER
  for n in $(seq "$1"); do start_store "$n"; done
  for key in {a..z}; do retry tinykv-ctl put "$key" "value of $key"; done
}

# Kills the servers, so that the next start has to recover.
stop_servers() {
  # shellcheck disable=SC2046
  kill -9 $(jobs -p) 2>/dev/null || true
  wait 2>/dev/null
}

# data.tar.gz has a scheduler, a store and a standalone store. The cluster has one replica, so that a store that
# opens the fixture has no peers to look for at their old addresses. store.toml sets every option.
step_data() {
  start_cluster 1
  tinykv-ctl delete z
  # A raw write to this column family would make a cluster that has a key format reject transactions.
  has_command key-format || tinykv-ctl --cf lock put in-lock 'value in lock'
  if has_command txn; then
    has_command key-format || tinykv-ctl --cf lock delete in-lock
    printf 'begin\nput account 100\ncommit\n' | tinykv-ctl txn
    tinykv-ctl region split --txn m
    tinykv-ctl config moves-max 9
  fi
  tinykv-server --standalone --path data/standalone --addr 127.0.0.1:0 --status-addr= >standalone.log 2>&1 &
  # tinykv-ctl needs a scheduler, so this is a gRPC frame with RawPutRequest { key: "alone", value: "kept" }.
  printf '\0\0\0\0\x0d\x12\x05alone\x1a\x04kept' |
    curl -sSf --noproxy '*' --http2-prior-knowledge -H 'content-type: application/grpc' --data-binary @- \
      -o /dev/null "http://$(address standalone.log 'store listens')/tikvpb.Tikv/RawPut"
  tinykv-ctl region $(has_command txn && echo list) >"$out/regions.txt"
  stop_servers
  tar -cSzf "$out/data.tar.gz" --owner=0 --group=0 data
  if tinykv-server --help | grep -e --print-config >/dev/null; then
    tinykv-server --config store.toml --path data --scheduler 127.0.0.1:2379 --print-config
  else
    print_config_by_library
  fi >"$out/store.toml"
}

# The first release has no --print-config.
print_config_by_library() {
  cat >"$source/kv/server/src/bin/print-config.rs" <<'RUST'
//! Prints the configuration.
fn main() {
    let mut config = server::config::Config::read("store.toml".as_ref()).unwrap();
    (config.server.path, config.server.scheduler) = ("data".into(), "127.0.0.1:2379".into());
    print!("{}", toml::to_string(&config).unwrap());
}
RUST
  (cd "$source" && cargo build --locked --workspace --bin print-config)
  "$CARGO_TARGET_DIR/debug/print-config"
}

copy_snapshot() { cp data/store*/snap/gen_*.snap "$out" 2>/dev/null; }

# A store that was down while the log was compacted gets a snapshot with the keys `a` to `z`.
step_snapshot() {
  start_cluster 3
  local third
  third=$(address store3.log 'store listens')
  kill -9 "${stores[3]}"
  for key in {a..z}; do retry tinykv-ctl put "$key" "value of $key"; done
  sleep 3
  rm -f "$out"/*.snap
  start_store 3 "$third"
  retry copy_snapshot
  stop_servers
}

# A peer that votes twice in a term fails a simulation, which leaves plan.json and result.json.
step_plan() {
  cd "$source"
  cp raft/src/election.rs "$work/election.rs"
  sed 's/self.vote == NONE && self.leader_id() == NONE/true/' "$work/election.rs" >raft/src/election.rs
  lab grade 2aa --test elections_of_three --json "$out/result.json" || [ $? = 1 ]
  cp "$(jq -r '[.tests[].plan | values][0]' "$out/result.json")" "$out/plan.json"
  cp "$work/election.rs" raft/src/election.rs
}

# grades/ is the output of `grader grade-all` for an untouched student tree, signed with course.key.
step_grades() {
  has_file labs/grader || return 0
  cd "$source"
  "${stamp[@]}" --from 2aa "$work/alice"
  rm -rf "$out/grades" "$out/course.key"
  echo 'This key signs a test fixture, and nothing else.' >"$out/course.key"
  grader grade-all 2aa "$work/alice" --key "$out/course.key" --no-jail --out "$work/grades"
  mkdir "$out/grades"
  for file in grades.csv alice.json class.toml; do
    [ ! -e "$work/grades/$file" ] || cp "$work/grades/$file" "$out/grades"
  done
  # This file is not signed, and names the folder of the submission and the key on this machine.
  [ ! -e "$work/grades/class.toml" ] || sed "s|$cache||; s|$here||" "$work/grades/class.toml" >"$out/grades/class.toml"
}

rm -rf "$work"
export_tree "$commit" "$source"
# The grader builds below the `target` of the course, which is kept for the next release.
mkdir -p "$cache/course"
ln -s "$cache/course" "$source/target"
programs=(tinykv-server tinykv-ctl tinyscheduler-server lab)
! has_file labs/grader || programs+=(grader)
stamp=(lab stamp)
! grep -qs '  Stamp {' "$source/labs/staff/src/lib.rs" || stamp=(lab-staff stamp)
! grep -qs lab-stamp "$source/labs/staff.mk" || stamp=(lab-stamp)
[ "${stamp[0]}" = lab ] || programs+=("${stamp[0]}")
build_programs "$commit" "${programs[@]}"
mkdir -p "$out"
trap stop_servers EXIT
shift
[ $# -gt 0 ] || set -- data snapshot plan grades
for step; do "step_$step"; done
