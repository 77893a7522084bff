#!/bin/sh
# Runs a command against a new cluster of three stores that uses TLS: with-tls.sh COMMAND...
#
# Run it in the top folder, after a debug build. The command gets the variables that tinykv-demo sets, those for the
# certificates of tinykv-ctl, and OTHER_CERTS, a folder with certificates from another CA.
set -eu
programs=$(sh labs/cargo-dirs target)/debug
dir=$(mktemp -d)
servers=
trap 'kill $servers || true; wait; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM

# The first shell block of the guide creates the certificates.
awk '/^```sh/ { inside = 1; next } inside && /^```/ { exit } inside' docs/src/security.md >"$dir/create.sh"
mkdir "$dir/other"
for folder in "$dir" "$dir/other"; do
    (cd "$folder" && sh -e "$dir/create.sh") >"$dir/openssl.log" 2>&1 || { cat "$dir/openssl.log"; exit 1; }
done

# start NAME PROGRAM FLAG... starts a server on a free port.
start() {
    name=$1 program=$2
    shift 2
    "$programs/$program" --addr 127.0.0.1:0 --path "$dir/$name" "$@" --cacert "$dir/certs/ca.pem" \
        --cert "$dir/certs/server.pem" --key "$dir/certs/server-key.pem" >"$dir/$name.log" 2>&1 &
    servers="$servers $!"
}

# address NAME waits until a server serves, and prints its address.
address() {
    for _ in $(seq 600); do
        sed -n 's/^[a-z]* listens on //p' "$dir/$1.log" | grep . && return
        sleep 0.1
    done
    cat "$dir/$1.log" >&2
    return 1
}

start scheduler tinyscheduler-server
TINYKV_SCHEDULER=$(address scheduler)
for n in 1 2 3; do
    start "store$n" tinykv-server --status-addr '' --scheduler "$TINYKV_SCHEDULER"
done
for n in 1 2 3; do
    address "store$n" >/dev/null
done

export TINYKV_SCHEDULER TINYKV_CTL="$programs/tinykv-ctl" OTHER_CERTS="$dir/other/certs"
export TINYKV_CACERT="$dir/certs/ca.pem" TINYKV_CERT="$dir/certs/client.pem" TINYKV_KEY="$dir/certs/client-key.pem"
# A read waits for the first leader.
"$TINYKV_CTL" scan >/dev/null
echo 'over TLS:'
"$@"
