#!/usr/bin/env bash
# `make api`: checks that Rust programs written for earlier releases compile against today's crates.
#
# 1. The tests, examples and programs of the baseline compile, and so do its graded suites.
# 2. Every public item of every release exists, except for those in api-exceptions.txt.
# 3. The baseline's files with holes compile with today's other files, as a student's solution must.
set -euo pipefail
. "$(dirname "$0")/releases.sh"

baseline=50af263
work=$cache/api
old=$work/$baseline
today=$work/today
crates=(proto=proto rpc=proto/rpc raft=raft kv=kv scheduler=scheduler server=kv/server
  scheduler_server=scheduler/server)

fail() {
  echo "make api: $1" >&2
  echo "Keep the old item as a hidden alias: see \"Keep releases working\" in docs/src/HACKING.md." >&2
  exit 1
}

# The old tests name the programs of their own package, which are not built here.
check() {
  (cd "$old" && env CARGO_BIN_EXE_tiny{kv-server,kv-ctl,kv-demo,scheduler-server}=unused \
    cargo check --workspace --keep-going --target-dir "$work/build" "$@")
}

# Turns the baseline into a workspace whose tests and programs depend on a copy of today's crates.
write_workspace() {
  local file name
  rm -rf "$today"
  mkdir -p "$today" "$old/api/src"
  git -C "$root" ls-files -z --cached --others --exclude-standard |
    tar -c -C "$root" --null --ignore-failed-read -T - | tar -xm -C "$today"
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
  for commit in $(releases); do
    roots=()
    for crate in "${crates[@]}"; do roots+=("${crate%=*}=$work/$commit/${crate#*=}/src/lib.rs"); done
    echo "mod release_$commit { use super::any;"
    {
      "$target/debug/api-checks" "${roots[@]}"
      # Protocol buffers may gain fields and values.
      [ "$commit" != $baseline ] || {
        echo 'mod generated { use super::any;'
        "$target/debug/api-checks" "${generated[@]}" | grep -v '{\.\.}$'
        echo '}'
      }
    } | awk -v commit="$commit" -F ' // ' 'NR == FNR { known[$0]; next }
      NF == 1 { print } NF > 1 && !((commit " " $2) in known) { print $1 " // " commit " " $2 }' \
      "$here/api-exceptions.txt" -
    echo '}'
  done
}

for commit in $(releases); do export_tree "$commit" "$work/$commit"; done
(cd "$root" && cargo build --workspace --bin api-checks)
write_workspace

check --all-targets --message-format=json-render-diagnostics >"$work/messages" ||
  fail "the tests or programs of $baseline no longer compile."

item_checks >api/src/lib.rs
if ! check --all-targets --message-format=short 2>"$work/errors"; then
  grep error "$work/errors" | sort -u >&2
  sed -nE 's#^api/src/lib.rs:([0-9]+):.* error.*#\1p#p' "$work/errors" | sort -nu >"$work/lines"
  sed -nf "$work/lines" api/src/lib.rs | sed 's#.* // ##' | sort -u | tee "$work/broken" >&2
  fail "these public items of earlier releases are missing or have changed."
fi

# Every source file that the course does not restore has holes.
holes=$(find {raft,kv,scheduler}/src -name '*.rs' | grep -v tests | grep -vFf <(grep -ohE '[a-z]+/src/[a-z_/]+\.rs' labs/parts/*))
for file in $holes; do cp "$file" "$today/$file"; done
check --lib || fail "the files with holes of $baseline no longer compile."

echo "make api: $(grep -c ' // ' api/src/lib.rs) checks of public items, the tests and programs of $baseline," \
  "and its $(wc -w <<<"$holes") files with holes compile."
