#!/usr/bin/env bash
# `make api`: checks that Rust programs written for the first two releases compile against today's crates.
# Then runs api-strict.sh for each later release.
#
# 1. The tests, examples and programs of the baseline compile, and so do its graded suites.
# 2. Every public item of each of these releases exists, except for those in api-exceptions.txt.
# 3. The baseline's files with holes compile with today's other files, as a student's solution must.
set -euo pipefail
. "$(dirname "$0")/api-common.sh"

baseline=50af263
old=$work/$baseline
today=$work/today
crates=(proto=proto rpc=proto/rpc raft=raft kv=kv scheduler=scheduler server=kv/server
  scheduler_server=scheduler/server)

# The old tests name the programs of their own package, which are not built here.
check() {
  (cd "$old" && env CARGO_BIN_EXE_tiny{kv-server,kv-ctl,kv-demo,scheduler-server}=unused \
    cargo check --workspace --keep-going --target-dir "$work/build" "$@")
}

# Turns the baseline into a workspace whose tests and programs depend on a copy of today's crates.
write_workspace() {
  local file name
  copy_today "$today"
  mkdir -p "$old/api/src"
  cp "$root/Cargo.lock" "$old"
  cd "$old"
  {
    echo '[workspace]'
    echo 'resolver = "3"'
    echo 'members = ["api", "proto", "proto/rpc", "tests/raft", "tests/cluster", "tests/limits"]'
    sed -nE '/^\[workspace.package\]/,/^\[workspace.lints.rust\]/p' Cargo.toml |
      sed -E 's#path = "(proto|proto/rpc|raft|kv|scheduler)"#path = "../today/\1"#'
    echo 'warnings = "allow"'
    sed -n '/^\[profile.dev\]/,$p' "$root/Cargo.toml"
  } >Cargo.toml.new
  mv Cargo.toml.new Cargo.toml
  sed -i.orig 's#"../../kv/server"#"../../../today/kv/server"#' tests/limits/Cargo.toml
  # These two are built only for the code that they generate from the old .proto files.
  sed -i.orig 's/^name = "tinykv-/name = "old-/' proto/Cargo.toml proto/rpc/Cargo.toml
  cp "$here/api.toml" api/Cargo.toml
  for file in {raft,kv,kv/server,scheduler,scheduler/server}/{tests/*.rs,tests/*/main.rs,examples/*.rs} \
    {kv,scheduler}/server/src/main.rs kv/server/src/bin/*.rs; do
    name=${file%.rs}
    [ ! -e "$file" ] || printf '\n[[test]]\nname = "%s"\npath = "../%s"\n' "${name//\//_}" "$file"
  done >>api/Cargo.toml
  : >api/src/lib.rs
}

# Prints a check of each public item of each release that is not an exception.
item_checks() {
  local commit crate file name generated=() roots
  echo 'fn any<T>() -> T { unimplemented!() }'
  for crate in proto rpc; do
    for file in "$(grep "build-script-executed.*old-$crate@" "$work/messages" | head -1 |
      sed -E 's/.*"out_dir":"([^"]*)".*/\1/')"/*.rs; do
      name=$(basename "$file" .rs)
      # The build script of rpc also writes files that the crate does not include.
      [ $crate = proto ] || grep -q "mod $name " proto/rpc/src/lib.rs || continue
      generated+=("$crate::$name=$file")
    done
  done
  for commit in $(releases | sed "/$baseline/q"); do
    roots=()
    for crate in "${crates[@]}"; do roots+=("${crate%=*}=$work/$commit/${crate#*=}/src/lib.rs"); done
    echo "mod release_$commit { use super::any;"
    {
      "$api_checks" "${roots[@]}"
      # Protocol buffers may gain fields and values.
      [ "$commit" != $baseline ] || {
        echo 'mod generated { use super::any;'
        "$api_checks" "${generated[@]}" | grep -v '{\.\.}$'
        echo '}'
      }
    } | awk -v commit="$commit" -F ' // ' 'NR == FNR { known[$0]; next }
      NF == 1 { print } NF > 1 && !((commit " " $2) in known) { print $1 " // " commit " " $2 }' \
      "$here/api-exceptions.txt" -
    echo '}'
  done
}

for commit in $(releases); do export_tree "$commit" "$work/$commit"; done
(cd "$root" && cargo build --profile quick -p releases --bin api-checks)
write_workspace

check --all-targets --message-format=json-render-diagnostics >"$work/messages" ||
  fail "the tests or programs of $baseline no longer compile."

item_checks >api/src/lib.rs
check_items --all-targets

holes=$(files_with_holes {raft,kv,scheduler}/src)
for file in $holes; do cp "$file" "$today/$file"; done
check --lib || fail "the files with holes of $baseline no longer compile."

echo "make api: $(grep -c ' // ' api/src/lib.rs) checks of public items, the tests and programs of $baseline," \
  "and its $(wc -w <<<"$holes") files with holes compile."

for commit in $(releases | sed "1,/$baseline/d"); do bash "$here/api-strict.sh" "$commit"; done
