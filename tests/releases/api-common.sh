# Functions that api.sh and api-strict.sh share. Each of them defines `check`, which runs `cargo check`.
. "$(dirname "${BASH_SOURCE[0]}")/releases.sh"

work=$cache/api
api_checks=$target/quick/api-checks

fail() {
  echo "make api: $1" >&2
  echo "Keep the old item as a hidden alias: see \"Keep releases working\" in docs/src/HACKING.md." >&2
  exit 1
}

# copy_today DIR: writes the files of the working tree to DIR.
copy_today() {
  rm -rf "$1"
  mkdir -p "$1"
  git -C "$root" ls-files -z --cached --others --exclude-standard |
    tar -c -C "$root" --null --ignore-failed-read -T - | tar -xm -C "$1"
}

# files_with_holes FOLDER...: prints the source files that the course in the current directory does not restore.
files_with_holes() {
  find "$@" -name '*.rs' | grep -v tests | grep -vFf <(grep -ohE '[a-z]+/src/[a-z_/]+\.rs' labs/parts/*)
}

# check_items OPTION...: compiles the item checks in api/src/lib.rs, and lists the items whose checks fail.
check_items() {
  if ! check "$@" --message-format=short 2>"$work/errors"; then
    grep error "$work/errors" | sort -u >&2
    sed -nE 's#^api/src/lib.rs:([0-9]+):.* error.*#\1p#p' "$work/errors" | sort -nu >"$work/lines"
    sed -nf "$work/lines" api/src/lib.rs | sed 's#.* // ##' | sort -u | tee "$work/broken" >&2
    fail "these public items of earlier releases are missing or have changed."
  fi
}
