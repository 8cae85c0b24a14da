#!/usr/bin/env bash
# Damages three large stores under load, and measures how long they take to be whole again. It gives them no command.
#
#   MB=1000 bench/damage.sh
#
# One client dumps all rows again and again, and compares them with the first dump. Another one writes values, and reads
# each back. Exits with 1 if either gets an error or a wrong answer, or if the stores are not whole after five minutes.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=usage.sh
. bench/usage.sh
need_program
bin=$(dirname "$flotilla")
[ -x "$bin/loadgen" ] || die "there is no $bin/loadgen: run make build-all first"
mb=${MB:-1000} clients=()
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
trap 'touch "$dir/stop"; cluster_kill_all; wait; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM

dump() { "$flotilla" kv dump -n large --timeout 60000 | cksum; }
read_all() {
    local dumps=0
    until [ -e "$dir/stop" ]; do
        [ "$(dump)" = "$all_rows" ] || return 1
        dumps=$((dumps + 1))
    done
    echo "$dumps dumps were right"
}

# Prints the large data files of a store, the oldest first: no compaction is about to replace these.
files_of() { table_files "$dir/$1/db" | awk '$2 > 4e6 { print $1 }' | sort; }
# Damage is met only where a store is read, so flip() hits every second file: the store leads regions of some.
flip() {
    local file
    for file in $(files_of "$1" | awk 'NR % 2'); do
        printf '!?' | dd of="$file" bs=1 seek=$(($(stat -c %s "$file") / 2)) conv=notrunc status=none
        damaged+=("$file")
    done
}

is_whole() {
    local file
    for file in "${damaged[@]}" "$dir"/*/db/damaged-*; do [ ! -e "$file" ] || return 1; done
    sleep 3 # region check learns of damaged replicas from heartbeats
    "$flotilla" region check >/dev/null 2>&1
}

# await TEXT
await() {
    local began=$EPOCHREALTIME ends=$((SECONDS + 300))
    until is_whole; do
        ((SECONDS < ends)) || die "$1: the stores are not whole after five minutes"
        sleep 1
    done
    echo "| $1 | $(seconds_since "$began") |"
    damaged=()
}

cluster_run "$dir" 3 'storage = { ballast_bytes = 0 },'
retry "$flotilla" namespace create large
"$bin/loadgen" --op get --keys $((mb * 1000000 / 1016)) --value 1000 --warm 0 --seconds 0.1 --namespace 2 >/dev/null ||
    die 'the keys were not written'
wait_until_idle 3
all_rows=$(dump) || die 'the first dump has failed'
read_all &
clients+=($!)
FLOTILLA_LIBRARY=$bin/../lib/libflotilla.so luajit tests/lib/steady-client.lua "$FLOTILLA_ENDPOINT" 1000 "$dir/stop" &
clients+=($!)

echo "| $mb MB | seconds until whole |"
echo '|---|---|'
damaged=()
flip 1
await 'half the files of one store have a wrong byte'
flip 2
flip 3
await 'the same on two stores'
cluster_kill 1
damaged=("$(files_of 1 | head -1)")
truncate -s 1000000 "${damaged[0]}"
cluster_start 1 || die 'the store with the truncated file did not start'
await 'a file is truncated while its store is down'

touch "$dir/stop"
for client in "${clients[@]}"; do wait "$client" || die 'a client has got an error or a wrong answer'; done
echo "copies of regions: $(cat "$dir"/*.log | grep -c 'a snapshot of a region was installed')"
