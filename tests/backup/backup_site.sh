#!/usr/bin/env bash
# The loss of a site. Three nodes run a bank, a table with a unique index and a BullMQ queue, while `backup follow` adds their
# changes to S3 and a standby reads them. Each round kills a node, the follower and the standby's process, splits a region of each
# namespace, and merges two. Then the nodes are destroyed under load, the standby is promoted, and random moments are restored.
#
#   MOMENTS=3 LOAD_SECONDS=10 SITE_SEED=1 tests/backup/backup_site.sh      in full: MOMENTS=20 LOAD_SECONDS=60
#
# Rounds begin for LOAD_SECONDS. s3-lib.sh says what the S3 server needs, and backup_site.py what a moment must have.
# shellcheck disable=SC2119 source=../setup.sh
. "$(dirname "$0")/../setup.sh"
repo=s3://vault/site
# shellcheck source=../lib/follow-lib.sh
. tests/lib/follow-lib.sh
# shellcheck source=../lib/s3-lib.sh
. tests/lib/s3-lib.sh
# shellcheck source=../lib/python-lib.sh
. tests/lib/python-lib.sh
# shellcheck source=../lib/faults-lib.sh
. tests/lib/faults-lib.sh
export BANK_ACCOUNTS=32 NODE_PATH=$PWD/build/npm/node_modules
if ! command -v node >/dev/null || [ ! -d "$NODE_PATH/bullmq" ]; then
    echo 'SKIP: no BullMQ: run scripts/deps.sh npm'
    exit 77
fi
RANDOM=${SITE_SEED:-1}
moments=${MOMENTS:-3} namespaces=(bank shop jobs default) clients='' bank='' worker=''

stop_load() {
    [ -z "$clients" ] || kill -KILL -- "-$clients" # with the producer of jobs
    stop clients
    stop bank
    stop worker
} 2>/dev/null
clean_up() { stop_load; stop follower; stop standby; stop server; }

now_ms() { date +%s%3N; }
seconds() { printf '%d.%03d' $(($1 / 1000)) $(($1 % 1000)); }
with_times() { while read -r line; do echo "$line $(now_ms)"; done; }
redis_option() { echo "redis = { address = '127.0.0.1:$1', databases = { 'jobs' }, timeout_ms = '2m' },"; }

# new_site NAME: a cluster of one node; sets $second and $REDIS_PORT
new_site() {
    export REDIS_PORT
    REDIS_PORT=$(free_port)
    new_second_cluster "$1" "$(redis_option "$REDIS_PORT")"
}

# split_all ROUND: the first three rounds separate rows from their entries, and jobs from their states
split_all() {
    local shop=("('users.by_email')" "('users.by_city')" "('users', 0)") jobs=(job-5 f p)
    until_does "$f" -n bank region split "$(printf 'account/%06d/%d' $((RANDOM % BANK_ACCOUNTS)) "$1")"
    until_does "$f" -n shop region split --parts "${shop[$1]:-"('users.by_email', '$((RANDOM % 10)).$1')"}"
    until_does "$f" -n jobs region split "bull:jobs:${jobs[$1]:-job-$((RANDOM % 9 + 1))$1}"
    until_does "$f" region split "$((RANDOM % 10))/$1"
}

# kill_process NAME: kills the follower or the standby, which must not have ended by itself
kill_process() {
    run 137 stop "$1"
    cat "$tmp/$1" >>"$tmp/$1.all"
}

# transfers_before MS: how many the bank had acknowledged by then, at least
transfers_before() { awk -v ms="$1" '/^progress/ && $3 < ms { n = $2 } END { print n + 0 }' "$tmp/bank"; }
bank_has_more() { (($(transfers_before "$(now_ms)") > $1)); }

# has_moment MS: checks the cluster $second, and sets $out to a summary
has_moment() {
    local transfers
    FLOTILLA_ENDPOINT=$second run 0 timeout 100 python3 tests/apps/bank.py audit bank
    transfers=$out
    run 0 test "$transfers" -ge "$(transfers_before $(($1 - 1000)))"
    FLOTILLA_ENDPOINT=$second run 0 timeout 100 python3 tests/backup/backup_site.py check "$tmp/receipts" "$(seconds "$1")"
    out="$transfers transfers, $out"
}

case_of 'the first site'
start_s3
until_does put vault
cluster_new "$tmp" 3 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' }, policy = { interval_ms = 500 },
  $(redis_option 0)" || die 'init failed'
export SENTINEL_PORTS=''
for i in 1 2 3; do
    redis_port=$(free_port) SENTINEL_PORTS+=${SENTINEL_PORTS:+ }$redis_port
    sed -i "/redis =/s/:0/:$redis_port/" "$tmp/$i.lua"
    cluster_start $i || die "node $i did not start"
done
until_does "$f" policy pause # it would merge the small regions
until_does "$f" namespace create bank --mode txn --history 5m
until_does "$f" namespace create jobs --mode redis
until_does "$f" app push examples/apps/table -n shop
for key in 08 16 24; do until_does "$f" -n bank region split "account/0000$key"; done
until_does "$f" -n shop region split --parts "('users.by_city', 'city3')"
until_does "$f" -n jobs region split bull:jobs:job-2
until_does "$f" region split 5
run 0 python3 tests/apps/bank.py open
run 0 "$f" backup init $repo --keys "$tmp/keys"

: >"$tmp/clients"
setsid python3 tests/backup/backup_site.py run "$tmp/receipts" "$RANDOM" >"$tmp/clients" 2>&1 &
clients=$!
python3 tests/apps/bank.py run "$RANDOM" 0.1 > >(with_times >"$tmp/bank") 2>&1 &
bank=$!
env -C "$tmp" node "$PWD/tests/redis/programs/with_bullmq.cjs" work >"$tmp/worker" 2>&1 &
worker=$!

case_of 'the follower and the standby begin under load'
start_follower
new_site standby-node
clients_go_on
first=$(($(now_ms) + 1000)) # so that the first moment must have some writes of each kind
until_says 'it goes on' cat "$tmp/follower"
first=$((first > $(now_ms) ? first : $(now_ms)))
start_standby
[ "$failures" = 0 ] || die "$(cat "$tmp/follower")"

for ((round = 0; round == 0 || $(now_ms) < first + ${LOAD_SECONDS:-10} * 1000; round++)); do
    case_of "round $round"
    namespace=${namespaces[round % 4]}
    find_region $'\1'
    victim=$leader
    kill_process follower
    cluster_kill "$victim"
    start_follower
    clients_go_on
    split_all $round
    kill_process standby
    cluster_start "$victim" || die "node $victim did not start again"
    restarted=$(date -u +%FT%TZ) # whole seconds, as in `backup status`
    start_standby
    find_region $'\1'
    until_does "$f" region merge "$region"
    # A node that starts has no earlier changes. Without this wait, kills in a row could leave none that has them.
    until_does has_reached "$restarted"
done

case_of 'the site is destroyed, and the standby serves'
until_does bank_has_more "$(transfers_before "$(now_ms)")"
sleep "$(seconds $((RANDOM % 3000)))" # anywhere between two files
run 0 kill -0 "$clients" "$bank" "$worker"
{
    kill -KILL "${cluster_pids[@]}" "$follower"
    destroyed=$(now_ms)
    cluster_kill_all
    kill_process follower
    stop_load
} 2>/dev/null
rm -rf "${tmp:?}"/[123]

commanded=$(now_ms)
run 0 timeout 100 "$f" -e "$second" restore $repo --promote && errs 'promoted at the moment'
last=$(date -d "$(sed -n 's/.*promoted at the moment \([^,]*\),.*/\1/p' <<<"$err")" +%s%3N)
until_does "$f" -e "$second" kv get -n bank account/000000
served=$(($(now_ms) - commanded))
run 0 test $served -le 30000
FLOTILLA_ENDPOINT=$second run 0 timeout 100 python3 tests/backup/backup_site.py lacking "$tmp/receipts" "$(seconds "$destroyed")"
lacking=$out
run 0 jq -ne "$lacking <= 10"
has_moment "$last"
echo "$round rounds in $(seconds $((destroyed - first))) s. The standby has $out"
echo "it serves $(seconds $served) s after --promote, and lacks $lacking s of acknowledged writes"
run 1 "$f" -e "$second" call -n shop --json save '{"id": 0, "email": "1.1@shop"}' && errs 'the email is taken'
until_says 'this one stops' cat "$tmp/standby"
run 0 stop standby 0
run 1 grep -E 'are missed|beginning again' "$tmp"/{follower.all,standby.all,standby}

# One random moment of each equal part of the time.
for ((i = 0; i < moments; i++)); do
    ms=$((first + (last - first) * (i * 32768 + RANDOM) / (moments * 32768)))
    case_of "moment $i, after $(seconds $((ms - first))) s"
    new_site "copy$i"
    run 0 timeout 100 "$f" -e "$second" restore $repo --at "$(date -u -d "@$(seconds $ms)" +%FT%T.%3NZ)"
    has_moment $ms
    echo "$about: $out"
done
[ "$failures" = 0 ] || tail -n 20 "$tmp"/{follower.all,standby.all,standby,clients,bank,worker} | grep -v '^progress'
finish
