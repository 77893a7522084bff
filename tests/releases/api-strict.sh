#!/usr/bin/env bash
# The second half of `make api`: checks that Rust programs written for a release compile against today's
# crates: api-strict.sh COMMIT. It covers every library of that release, and has no exceptions.
#
# 1. The release's integration tests, examples and programs compile.
# 2. Every public item exists.
# 3. The release's files with holes compile with today's other files, as a student's solution must.
set -euo pipefail
. "$(dirname "$0")/api-common.sh"

release=$1
old=$work/$release
today=$work/today-strict

check() {
  (cd "$today" && cargo check --workspace --keep-going --target-dir "$work/build" "$@")
}

# Prints the folder, the package name and the crate name of each member of the release's workspace. The crate name
# is missing if the package has no library, or only a macro.
members() {
  (cd "$old" && cargo metadata --no-deps --format-version 1) | jq -r '.workspace_root as $root | .packages[] |
    [(.manifest_path | ltrimstr($root + "/") | rtrimstr("/Cargo.toml")), .name,
      (.targets[] | select(.kind == ["lib"]) | .name)] | join(" ")'
}

# Puts the release's tests, examples and programs in place of today's, and adds the package `api`.
write_workspace() {
  local folder package crate features path
  copy_today "$today"
  mkdir -p "$today/api/src"
  : >"$today/api/src/lib.rs"
  printf '[package]\nname = "api"\nedition.workspace = true\n\n[dependencies]\n' >"$today/api/Cargo.toml"
  members | while read -r folder package crate; do
    [ -n "$crate" ] || continue
    features=$([ "$crate" != kv ] || echo '"testkit"')
    echo "$crate = { path = \"../$folder\", package = \"$package\", features = [$features] }" >>"$today/api/Cargo.toml"
    for path in "$folder"/{tests,examples,src/main.rs,src/bin}; do
      # Today's documentation may include an example that the release does not have.
      [ "$path" = "$folder/examples" ] || rm -rf "${today:?}/$path"
      [ ! -e "$old/$path" ] || cp -R "$old/$path" "$today/$(dirname "$path")/"
    done
    # An example of one file may have become a folder.
    for path in "$today/$folder"/examples/*.rs; do rm -f "${path%.rs}/main.rs"; done
  done
  # The tests of the releases share a module with those of the server, and use no other library.
  rm -r "$today/tests/releases/tests"
  sed -i.orig 's/^members = \[/&"api", /; s/= "deny"/= "allow"/' "$today/Cargo.toml"
}

# Prints the Rust files that are generated from the release's .proto files, as MODULE=FILE.
generated() {
  local crate file name
  (cd "$old" && cargo check -p tinykv-rpc --target-dir "$work/build" --message-format=json) >"$work/messages"
  for crate in proto rpc; do
    for file in "$(jq -r "select(.reason == \"build-script-executed\" and (.package_id | contains(\"tinykv-$crate@\")))
      | .out_dir" "$work/messages")"/*.rs "$old/$crate"/src/generated/*.rs; do
      [ -e "$file" ] || continue
      name=$(basename "$file" .rs)
      # The build script of rpc also writes files that the crate does not include.
      [ $crate = proto ] || grep -q "mod $name " "$old/proto/rpc/src/lib.rs" || continue
      echo "$crate::$name=$file"
    done
  done
}

command -v jq >/dev/null || { echo 'make api needs the program jq: install it.' >&2; exit 2; }
write_workspace
check --test '*' --examples --bins || fail "the tests or programs of $release no longer compile."

mapfile -t roots < <(members | awk -v old="$old" 'NF == 3 { print $3 "=" old "/" $1 "/src/lib.rs" }')
mapfile -t protocols < <(generated)
cd "$today"
{
  echo '#![allow(warnings)] fn any<T>() -> T { unimplemented!() }'
  "$api_checks" "${roots[@]}"
  # Protocol buffers may gain fields and values.
  echo 'mod generated { use super::any;'
  "$api_checks" "${protocols[@]}" | grep -v '{\.\.}$'
  echo '}'
} >api/src/lib.rs
check_items --lib

holes=$(cd "$old" && files_with_holes {raft,kv,scheduler,kv/percolator}/src)
for file in $holes; do cp "$old/$file" "$file"; done
check --lib || fail "the files with holes of $release no longer compile."

echo "make api: $(grep -c ' // ' api/src/lib.rs) checks of public items in ${#roots[@]} libraries, the tests and" \
  "programs of $release, and its $(wc -w <<<"$holes") files with holes compile."
