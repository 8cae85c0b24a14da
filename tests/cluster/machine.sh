#!/usr/bin/env bash
# One config and one process that start several stores: raising their number, signals, a store that fails, a disk that
# is missing, and lowering the number. The stores have certificates of the cluster's own authority.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=../lib/expect.sh
. tests/lib/expect.sh
need_program
f=$flotilla node_dir=$tmp
trap 'node_kill; rm -rf "$tmp"' EXIT
trap 'exit 130' INT TERM

port=$(free_ports 2) || die 'there are no free ports'
# config STORES [DIRECTORY OF THE SECOND]
config() {
    echo "return { data_dir = '$tmp/data', address = '127.0.0.1:$port', http = { address = '127.0.0.1:0' },
      storage = { segment_bytes = '1MiB', ballast_bytes = 0 }, policy = { interval_ms = 200, params = { balance = { moves_max = 0 } } },
      machine = { stores = $1, data_dirs = '${2:-}' } }" >"$tmp/node.lua"
}
# Prints the id of the process that has locked a data directory.
process_of() {
    local child
    for child in $(pgrep -P "$pid"); do
        if [ -n "$(find "/proc/$child/fd" -lname "$1/LOCK" 2>/dev/null)" ]; then echo "$child"; fi
    done
}
has_ready_lines() { [ "$(grep -c '^ready' "$tmp/ready")" = "$1" ]; }
has_ended() { [ -z "$(find "/proc/$1/task" -path '*/fd/*' 2>/dev/null)" ]; }

case_of 'a second store beside one that has data'
config 1
run 0 "$f" init --config "$tmp/node.lua"
run 0 "$f" cert authority "$tmp/data/tls"
node_start || die 'one store did not start'
until_does "$f" kv put k v
node_stop
config 2 "$tmp/disk"
run 3 "$f" start --config "$tmp/node.lua"
errs 'run flotilla init'
run 0 "$f" init --config "$tmp/node.lua"
says "prepared $tmp/disk"
run 3 "$f" init --config "$tmp/node.lua"
node_start || die 'two stores did not start'
until_does has_ready_lines 2
second=$(sed -n 's/^store //p' "$tmp/disk/IDENT")
run 0 grep -q "node=$second " "$tmp/log"
run 0 test -s "$tmp/disk/tls/node.pem"
until_says v "$f" -e "127.0.0.1:$((port + 1))" kv get k
run 3 "$f" start --config "$tmp/node.lua"

case_of 'a replica moves within the machine, but gets no second one there'
until_does "$f" region move 1 1 "$second" --dry-run
run 0 "$f" region why 1
says 'machine'
run 0 "$f" store drain 1 --wait
run 0 "$f" store undrain 'machine id=1'
until_does "$f" region check
run 0 "$f" store set 'machine id=1' maintenance=1h -o raw
run 0 test "$(grep -c maintenance <<<"$out")" = 2
run 0 "$f" store unset 'machine id=1' maintenance
run 1 "$f" store set 'machine id=99' maintenance=1h
errs 'no store has the label'

case_of 'a store that fails is started again'
first_process=$(process_of "$tmp/data")
kill -9 "$(process_of "$tmp/disk")"
until_does has_ready_lines 3
run 0 process_of "$tmp/data"
is "$first_process"
until_says v "$f" kv get k
run 0 node_stop

case_of "with systemd's watchdog, a store that is frozen is started again"
WATCHDOG_USEC=10000000 node_start || die 'two stores did not start with a watchdog'
until_does has_ready_lines 2
first_process=$(process_of "$tmp/data") frozen=$(process_of "$tmp/disk")
kill -STOP "$frozen"
until_does has_ready_lines 3
run 0 has_ended "$frozen"
run 0 grep -q "a store hangs.*$tmp/disk" "$tmp/log"
run 0 process_of "$tmp/data"
is "$first_process"
until_says v "$f" kv get k
run 0 node_stop

case_of 'a missing disk keeps only its own store from starting'
mv "$tmp/disk" "$tmp/away"
node_start || die 'the first store did not start alone'
run 0 grep -q 'mount its disk' "$tmp/log"
mv "$tmp/away" "$tmp/disk"
kill -HUP "$pid"
until_says v "$f" kv get k

case_of 'the stores end with their supervisor'
children=$(pgrep -P "$pid")
node_kill
for child in $children; do until_does has_ended "$child"; done

case_of 'lowering the number'
config 1
run 3 timeout 60 "$f" start --config "$tmp/node.lua"
errs "leaves out store $second"
config 2 "$tmp/disk"
node_start || die 'two stores did not start again'
until_does "$f" store drain "$second" --wait
# The removed store ends with 3. The supervisor sees that only after the signal, and has still stopped as asked.
removed_process=$(process_of "$tmp/disk")
kill -STOP "$pid"
run 0 "$f" store remove "$second"
until_does has_ended "$removed_process"
run 1 test -e "$tmp/disk/tls/ca.key"
run 0 test -e "$tmp/data/tls/ca.key"
kill -TERM "$pid"
kill -CONT "$pid"
# The first store learns of the removal with a heartbeat. Until it has saved that, the lower number is refused.
for ((tries = 0; tries < 20; tries++)); do
    sleep "$tries"
    run 0 node_stop
    config 1
    node_start 2>/dev/null && break
    config 2 "$tmp/disk"
    node_start || die 'the first store did not start again'
done
until_says v "$f" kv get k
run 0 node_stop

case_of 'the disk of the first store is replaced'
config 2 "$tmp/new"
run 0 "$f" init --config "$tmp/node.lua"
node_start || die 'the first store did not start beside a new one'
until_does has_ready_lines 2
until_does "$f" store drain 1 --wait
run 0 node_stop
rm -r "$tmp/data"
run 0 "$f" init --config "$tmp/node.lua"
says "prepared $tmp/data"
node_start || die 'the machine did not start with an empty first directory'
until_does has_ready_lines 2
until_says v "$f" -e "127.0.0.1:$port" kv get k
run 0 node_stop

case_of 'with init.if_safe, a broken disk and a used token keep no other store from starting'
rm -r "$tmp/data" # for the second time, and store 1 was not removed
ln -s "$tmp/unmounted/data" "$tmp/data"
safe=(--init-if-safe --cluster-join "127.0.0.1:$port,127.0.0.1:$((port + 1))" --init-token-file "$tmp/used")
node_start "${safe[@]}" || die 'the second store did not start alone'
until_says v "$f" kv get k
run 0 node_stop
finish
