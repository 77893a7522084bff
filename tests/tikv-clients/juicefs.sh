#!/usr/bin/env bash
# Runs the commands of JuiceFS, which embeds TiKV's Go client, against a new cluster of 27 regions.
#
# Run it in the top folder, after a debug build, with `juicefs` on the PATH. All ports are on loopback.
# Of these commands, only mdtest would report its usage.
set -euo pipefail
programs=$(sh labs/cargo-dirs target)/debug
dir=$(mktemp -d)
declare -A pids addresses
trap 'kill -9 $(jobs -p) 2>/dev/null || true; wait 2>/dev/null; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM

fail() {
    echo "JuiceFS: $1" >&2
    exit 1
}

# start NAME starts a server, at its previous address if it had one.
start() {
    local command=("$programs/tinyscheduler-server")
    [ "$1" = scheduler ] || command=("$programs/tinykv-server" --config "$dir/store.toml" --status-addr ''
        --scheduler "${addresses[scheduler]}")
    "${command[@]}" --addr "${addresses[$1]:-127.0.0.1:0}" --path "$dir/$1" >"$dir/$1.log" 2>&1 &
    pids[$1]=$!
}

# await NAME waits until a server serves, and records its address.
await() {
    for _ in $(seq 600); do
        addresses[$1]=$(sed -n 's/^[a-z]* listens on //p' "$dir/$1.log")
        [ -z "${addresses[$1]}" ] || return 0
        sleep 0.1
    done
    fail "$1 does not start: $(tail "$dir/$1.log")"
}

# restart NAME SECONDS kills a server, and starts it again after a pause.
restart() {
    kill -9 "${pids[$1]}"
    wait "${pids[$1]}" 2>/dev/null || true
    sleep "$2"
    : >"$dir/$1.log"
    start "$1"
    await "$1"
}

# run COMMAND ARGUMENT... runs a command of JuiceFS, and shows its output only if it fails.
run() {
    local began=$SECONDS
    timeout 900 juicefs --no-agent "$@" >"$dir/juicefs.log" 2>&1 || fail "$1 failed: $(tail -n 30 "$dir/juicefs.log")"
    echo "  $1, in $((SECONDS - began)) s"
}

# Prints the number of the two volumes' keys that one scan returns.
count_keys() {
    printf 'begin\nscan first third\nrollback\n' | "$programs/tinykv-ctl" txn >"$dir/keys" || fail 'the scan failed'
    grep -ac -e first -e second "$dir/keys" || true
}

# A short life of old versions makes the GC safe point advance while JuiceFS runs.
printf '[server]\nversion_life_ms = "1m"\n' >"$dir/store.toml"
start scheduler
await scheduler
for name in store{1,2,3}; do start "$name"; done
for name in store{1,2,3}; do await "$name"; done
export TINYKV_SCHEDULER=${addresses[scheduler]}
export first=tikv://$TINYKV_SCHEDULER/first second=tikv://$TINYKV_SCHEDULER/second

# The keys of a file begin with the volume's prefix, "A", and the lowest byte of its inode number.
mapfile -t boundaries < <(printf 'first\\xfdA\\x%02x\n' $(seq 4 10 254))
"$programs/tinykv-ctl" scan >/dev/null
"$programs/tinykv-ctl" region split --txn "${boundaries[@]}" >/dev/null

# The links are metadata. Together they make one page of a scan larger than 10 MB.
target=$(printf 'long/%.0s' $(seq 800))
for folder in $(seq 20); do
    mkdir -p "$dir/original/files/$folder" "$dir/original/links/$folder"
    for file in $(seq 6); do head -c $((file * 6500)) /dev/urandom >"$dir/original/files/$folder/$file"; done
    for link in $(seq 130); do ln -s "$target$link" "$dir/original/links/$folder/$link"; done
done

echo "$(juicefs version):"
run format --storage file --bucket "$dir/objects/" "$first" first
# The Go client rejects reads after 100 s without the GC safe point, so this one process must run for longer.
began=$SECONDS
run sync --bwlimit 1 "$dir/original/files/" jfs://first/files/ &
copying=$!
for name in store1 scheduler store2 store3; do
    sleep 15
    restart "$name" 5
    kill -0 "$copying" || fail "the copy ended before $name was killed"
done
wait "$copying"
[ $((SECONDS - began)) -gt 120 ] || fail "the copy took only $((SECONDS - began)) s"
echo '  each store and the scheduler were killed during that copy'
run sync --links "$dir/original/links/" jfs://first/links/
run mdtest --no-usage-report --threads 4 "$first" /mdtest
run sync --links --exclude /mdtest/ jfs://first/ "$dir/copy/"
diff -r --no-dereference "$dir/original" "$dir/copy" || fail 'the copy differs from the original'
run fsck "$first"
run gc --delete "$first"
run dump "$first" "$dir/slow.json"
run dump --fast "$first" "$dir/fast.json"
cmp "$dir/slow.json" "$dir/fast.json" || fail 'the two dumps differ'
run load "$second" "$dir/fast.json"
run sync --links --exclude /mdtest/ jfs://second/ "$dir/loaded/"
diff -r --no-dereference "$dir/original" "$dir/loaded" || fail 'the loaded volume differs from the original'

echo 'answer_bytes_max = "1MiB"' >>"$dir/store.toml"
for name in store{1,2,3}; do restart "$name" 0; done
timeout 60 juicefs --no-agent dump --fast "$second" "$dir/none.json" >"$dir/juicefs.log" 2>&1 || true
grep -q answer_bytes_max "$dir/juicefs.log" || fail "no error names the limit: $(tail -n 5 "$dir/juicefs.log")"
echo '  a response above the limit gives an error that names the option'

uuid=$(sed -n 's/.*"UUID": "\(.*\)".*/\1/p' "$dir/fast.json")
[ "$(count_keys)" -gt 0 ] || fail 'a scan finds no keys before destroy'
for volume in "$first" "$second"; do run destroy --yes --force "$volume" "$uuid"; done
left=$(count_keys)
[ "$left" = 0 ] || fail "$left keys are left after destroy"
echo "JuiceFS: all commands succeeded on $("$programs/tinykv-ctl" region list | grep -c '^region') regions"
