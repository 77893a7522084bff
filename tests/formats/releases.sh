# Functions that the scripts in this folder share. Source this file in bash.

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$here/../.." && pwd)
target=$(cd "$root" && sh labs/cargo-dirs target)
# The sources and programs of each release, and one build directory that all releases share.
cache=$target/releases

# Prints the released commits, oldest first.
releases() {
  grep -v '^#' "$here/releases.txt"
}

# export_tree COMMIT DIR: writes the files of a commit to DIR.
export_tree() {
  if ! git -C "$root" cat-file -e "$1^{commit}" 2>/dev/null; then
    echo "This check needs commit $1, which is not in the git history of $root." >&2
    echo "In a shallow clone, run \`git fetch --unshallow\`. In an archive, clone the repository instead." >&2
    exit 2
  fi
  rm -rf "$2"
  mkdir -p "$2"
  # With -m the files are newer than every earlier build. Otherwise cargo would reuse another release's crates.
  git -C "$root" archive "$1" | tar -xm -C "$2"
}

# build_programs COMMIT PROGRAM...: builds those programs of a commit that are not in $cache/COMMIT yet.
build_programs() {
  local commit=$1 program missing=()
  for program in "${@:2}"; do [ -x "$cache/$commit/$program" ] || missing+=("$program"); done
  [ ${#missing[@]} -gt 0 ] || return 0
  export_tree "$commit" "$cache/source"
  echo "Building ${missing[*]} of $commit" >&2
  # The programs run too briefly to repay an optimised build. The profile `dev` would optimise some packages.
  (cd "$cache/source" && CARGO_PROFILE_RELEASE_OPT_LEVEL=0 CARGO_PROFILE_RELEASE_LTO=false \
    cargo build --locked --release --workspace --target-dir "$cache/build" "${missing[@]/#/--bin=}")
  mkdir -p "$cache/$commit"
  for program in "${missing[@]}"; do mv "$cache/build/release/$program" "$cache/$commit"; done
}
