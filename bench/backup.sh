#!/usr/bin/env bash
# Measures how many keys per second a backup and a restore handle, and the latency of clients, alternately without and
# with a running backup. The backup is of a cluster of three nodes on this machine; it is restored into a single node.
#
# During the last backup a client writes (chain.sh), regions are split, and a node is killed. This backup is restored.
# The script fails unless the restored rows are a consistent snapshot. Last, it restores a namespace of 100 rows from a
# backup that also has all the others.
#
#   KEYS=1000000 REPS=3 RATE=1000 bench/backup.sh
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=../tests/lib/chain.sh
. tests/lib/chain.sh
need_program
loadgen=$(dirname "$flotilla")/loadgen
[ -x "$loadgen" ] || die "there is no $loadgen: run make build-all first"
tmp=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
clean_up() {
    chain_stop
    cluster_kill_all
    node_kill
    rm -rf "$tmp"
}
trap clean_up EXIT
trap 'exit 130' INT TERM
keys=${KEYS:-1000000}

# measure NAME: prints a row of the table. The clients start operations at fixed times, whether earlier ones have ended
# or not.
measure() {
    read -r ops p50 p99 p999 _ < <("$loadgen" --op mix --no-fill --brief --keys "$keys" --callers 64 --connections 4 \
        --rate "${RATE:-1000}" --seconds "${SECONDS_EACH:-10}")
    printf '%-16s %9s %9s %9s %9s\n' "$1" "$ops" "$p50" "$p99" "$p999"
}

# Prints the number of loadgen's rows, and their checksum. Its keys begin with "k", so they are in the range k to l.
sum_rows() {
    local count sum
    count=$("$flotilla" kv scan --from k --to l --keys-only --limit 0 -o raw | wc -l) &&
        sum=$("$flotilla" kv dump --from k --to l | cksum) && echo "$count rows, checksum ${sum% *}"
}

split_and_kill() {
    chain_until "loadgen's keys are split" "$flotilla" region split "$(printf k%015d- $((keys / 2)))"
    chain_split 13
    cluster_kill "$(cluster_leader)"
}

cluster_run "$tmp" 3 'storage = { ballast_bytes = 0 },'
# Fills the cluster: with --op get, loadgen first writes all keys.
"$loadgen" --op get --keys "$keys" --callers 256 --connections 4 --seconds 1 --brief >/dev/null || die 'the keys were not written'
printf '%-16s %9s %9s %9s %9s\n' '' ops/s 'p50 ms' 'p99 ms' 'p99.9 ms'
for ((rep = 0; rep < ${REPS:-3}; rep++)); do
    measure 'no backup'
    (while [ ! -e "$tmp/stop" ]; do "$flotilla" backup create "$tmp/all" || exit; done) 2>>"$tmp/backups" &
    backups=$!
    measure 'during backups'
    touch "$tmp/stop"
    wait $backups
    rm "$tmp/stop"
done
"$flotilla" backup create "$tmp/all" 2>>"$tmp/backups"
cat "$tmp/backups"

written=$(sum_rows) || die 'the rows cannot be read'
[ "${written%% *}" = "$keys" ] || die "the cluster has $written, but loadgen has written $keys"
echo 'a backup under writes, splits and a kill -9 (its time includes a pause for them):'
chain_start
chain_backup "$tmp/all" split_and_kill
chain_stop
cluster_kill_all

node_new "$tmp/one" 'storage = { ballast_bytes = 0 },' && node_start || die 'the node did not start'
"$flotilla" restore "$tmp/all" || die 'the restore has failed'
"$flotilla" backup verify "$tmp/all" || die 'the backup is damaged'
restored=$(sum_rows) || die 'the restored rows cannot be read'
[ "$restored" = "$written" ] || die "the restored node has $restored, but the cluster had $written"
echo "restored as written: $restored"
chain_check chain "$chain_before" || die 'the backup is not the state of one moment'

{ "$flotilla" namespace create small && seq -f '{"key_text":"k%g","value_text":"v"}' 100 | "$flotilla" -n small kv load - &&
    "$flotilla" backup create "$tmp/all" && "$flotilla" backup init "$tmp/vault" --keys "$tmp/keys" &&
    "$flotilla" backup run "$tmp/vault" --key "$tmp/keys/backup.key"; } &>"$tmp/log" || die "$(cat "$tmp/log")"
TIMEFORMAT='100 rows from a file: %U s user, %S s system'
time "$flotilla" restore "$tmp/all" --namespace small --as from-file || die 'the restore has failed'
TIMEFORMAT='100 rows from a repository: %U s user, %S s system'
time "$flotilla" restore "$tmp/vault" --key "$tmp/keys/restore.key" --namespace small --as from-vault || die 'the restore has failed'
