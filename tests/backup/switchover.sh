#!/usr/bin/env bash
# A switchover from three nodes to a standby and back loses no acknowledged write of any kind. The stop refuses every
# writer, lets readers go on, names a store that is down, and survives a restart.
# shellcheck disable=SC2119 source=../setup.sh
. "$(dirname "$0")/../setup.sh"
repo=$tmp/repo writers=()
# shellcheck source=../lib/follow-lib.sh
. tests/lib/follow-lib.sh
clean_up() {
    stop follower
    stop standby
    [ ${#writers[@]} = 0 ] || kill "${writers[@]}" 2>/dev/null
}
export FLOTILLA_LIBRARY=${FLOTILLA_LIBRARY:-$(dirname "$f")/../lib/libflotilla.so}
STOPPED='stopped for a switchover'
CONFIG="storage = { ballast_bytes = 0, segment_bytes = '4MiB' }, redis = { address = '127.0.0.1:0', databases = { 'cache' } },"
ready='' # the file with the addresses of a node of the primary cluster

allow_http() { sed -i 's/http = {/& data_api = true,/' "$@"; }
start_cluster() {
    cluster_new "$1" 3 "$CONFIG" && allow_http "$1"/?.lua && cluster_start 1 && cluster_start 2 && cluster_start 3 || exit 2
    until_does "$f" store list
}
redis() { redis-cli -p "$(sed 's/.*redis on [^:]*:\([0-9]*\).*/\1/' "$ready")" "$@"; }
http() { curl -s "http://$(sed 's/.*http on //' "$ready")$1" "${@:2}"; }
client() { luajit tests/backup/switchover.lua "$1" "$FLOTILLA_ENDPOINT" "${@:2}"; }
write_http() { http "/v1/keys/a/$1?namespace=shop" --fail-with-body -X PUT -d 1 -H "Idempotency-Key: $1"; }
write_redis() { redis -e set "a/$1" 1; }
write_assertion() { "$f" assert new -n facts --key "$tmp/author.key" "a/$1" is there; }

# write_with FUNCTION NAME: like `client write`
write_with() {
    local i said
    for ((i = 1; ; i++)); do
        if said=$("$1" "$2/$i" 2>&1); then echo "a/$2/$i"; elif [[ $said = *$STOPPED* ]]; then return; fi
        sleep 0.1
    done
}

# start_writers NAME: returns when each of them has an acknowledged write
start_writers() {
    local load endpoint
    for load in default:put spread:put shop:txn shop:call; do
        client write "${load%:*}" "${load#*:}" "$1/${load#*:}" >"$tmp/acks/${load%:*}.$1.${load#*:}" &
        writers+=($!)
    done
    for endpoint in ${FLOTILLA_ENDPOINT//,/ }; do
        FLOTILLA_ENDPOINT=$endpoint client write carts put "$1/$endpoint" >"$tmp/acks/carts.$1.$endpoint" &
        writers+=($!)
    done
    for load in shop:http cache:redis facts:assertion; do
        write_with "write_${load#*:}" "$1/${load#*:}" >"$tmp/acks/${load%:*}.$1.${load#*:}" &
        writers+=($!)
    done
    for load in "$tmp/acks/"*".$1."*; do until_does grep -q ^a/ "$load"; done
}
has_ended() { ! kill -0 "$1" 2>/dev/null; }
writers_are_refused() {
    local writer
    for writer in "${writers[@]}"; do
        until_does has_ended "$writer"
        has_ended "$writer" || kill "$writer"
        wait "$writer" || failed 'a writer has not ended with the refusal'
    done
    writers=()
}

# lacking NAMESPACE <KEYS: prints its acknowledged keys that are not among these
lacking() { sort -u | comm -13 - <(sort -u "$tmp/acks/$1".*); }
has_all_writes() {
    local name
    for name in default spread shop carts; do
        cat "$tmp/acks/$name".* | client check $name || failed "$name lacks writes"
    done
    [ -z "$(redis keys 'a/*' | lacking cache)" ] || failed 'writes of Redis are lost'
    [ -z "$("$f" assert query -n facts --predicate is --limit 0 -o json | jq -r '.. | .subject? // empty' | lacking facts)" ] ||
        failed 'assertions are lost'
}

# stop_writes: sets $stopped_at
stop_writes() {
    local began=$EPOCHSECONDS
    run 0 "$f" backup stop-writes -o json && errs 'every acknowledged write is saved'
    stopped_at=$(jq -r .time <<<"$out")
    (($(date -d "$stopped_at" +%s) > began)) || failed "$stopped_at is before the last writes"
}
# promote: the standby $second becomes the primary cluster. Its repository gets nothing after the stop
promote() {
    stop follower
    run 0 "$f" -e "$second" restore "$repo" --promote --stopped-at "$stopped_at"
    stop standby
    export FLOTILLA_ENDPOINT=$second
    until_does "$f" kv put promoted yes
    run 0 "$f" status
    [[ $out != *writes_stopped* ]] || failed 'the standby has got the stop'
    until_does "$f" kv put -n shop promoted yes
    run 0 "$f" namespace list
    [[ $out != *timers* ]] || failed 'the standby has got a pause'
}

start_cluster "$tmp/first"
ready=$tmp/first/1.ready
mkdir -p "$tmp/acks" "$tmp/app/procedures"
echo "return function(tx, name) tx:put('a/' .. name, '1') tx:put('z/' .. name, '1') return true end" >"$tmp/app/procedures/pair.lua"
echo "return function(tx) tx:schedule('tick', 100, 'tick') tx:put('ticks', tostring((tx:get 'ticks' or 0) + 1)) end" >"$tmp/app/procedures/tick.lua"
echo "return function(tx) return tx:get 'promoted' or tx:get 'a/kept' end" >"$tmp/app/procedures/look.lua"
until_does "$f" app push "$tmp/app" -n shop
for name in spread:hash carts:eventual cache:redis facts:assertion; do run 0 "$f" namespace create "${name%:*}" --mode "${name#*:}"; done
until_does "$f" region split -n shop m
run 0 "$f" assert keygen "$tmp/author.key"
run 0 "$f" backup init "$repo" --keys "$tmp/keys"
until_does write_http kept
until_does write_redis kept
run 0 "$f" call -n shop pair first
run 0 "$f" call -n shop tick

case_of 'without continuous backup writes stop, but nothing is confirmed'
run 0 "$f" lease grant -n shop worker --ttl 1h
for _ in {1..5}; do # until the stop comes before the key expires
    until_does "$f" kv put -n shop brief here
    began=$SECONDS
    run 0 "$f" kv put -n shop brief here --ttl 8s
    expires=$((SECONDS + 10))
    run 1 "$f" backup stop-writes && errs 'start flotilla backup follow'
    ((SECONDS < began + 7)) && break
    run 0 "$f" backup resume-writes --not-promoted
done
run 0 "$f" kv get -n shop ticks && ticks=$out
run 0 "$f" status && says writes_stopped
until_says 'flotilla_writes_stopped 1' http /metrics
run '0|1' "$f" backup status && says writes_stopped
run 0 "$f" audit list && says writes.stop

case_of 'every change is refused'
"$f" backup create "$tmp/stopped.backup" 2>/dev/null || failed 'no backup can be made'
for words in 'kv put k v' 'kv delete k' 'kv cas k --expect 0 v' 'kv put -n spread k v' 'kv put -n carts k v' 'kv delete -n carts k' \
    'kv put -n shop k v' 'kv increment -n shop n' 'call -n shop pair x' 'call -n shop tick' 'lease renew -n shop worker --ttl 2h' \
    'lease grant -n shop other --ttl 1h' 'namespace create late' 'namespace drop spread --yes' 'namespace alter shop --replicas 1' \
    'app pause -n shop' "app push $tmp/app -n cache --yes" "restore $tmp/stopped.backup -n shop --as copy"; do
    # shellcheck disable=SC2086
    run '1|3' "$f" $words && errs "$STOPPED"
done
run 3 write_assertion refused && errs "$STOPPED"
run 0 redis set k v && says "READONLY this cluster's writes are $STOPPED"
run 0 redis eval "return redis.call('incr', 'n')" 0 && says READONLY
run 22 write_http refused && says FAILED_PRECONDITION && says "$STOPPED"
run 0 write_http kept # a retry gets its recorded result
run '0|1' "$f" console --eval "use('shop'):put('k', 'v')" && out+=$err && says "$STOPPED"

case_of 'reads go on, and time does no work'
while ((SECONDS <= expires)); do sleep 0.2; done
run 0 client read shop && is 2here
run 0 "$f" call -n shop look && says 1
run 0 redis mget a/kept none && says 1
run 0 "$f" kv get -n shop brief && is here
run 0 "$f" kv get -n shop ticks && is "$ticks"

case_of 'a store that is down is named, and the stop survives its restart without the others'
cluster_kill 3
run 1 "$f" backup stop-writes --wait 1s && errs 'store 3 has not confirmed' && errs 'Writes stay stopped'
cluster_kill_all
cluster_start 3 || exit 2
run 3 "$f" -e "$cluster_host:${cluster_ports[3]}" kv put -n carts k v && errs "$STOPPED"
cluster_start 1 && cluster_start 2 || exit 2
until_does "$f" kv get -n shop brief
run 3 "$f" kv put k v && errs "$STOPPED"

case_of 'a restore is refused before it begins'
until_does "$f" backup create "$tmp/stopped"
run 1 "$f" restore "$tmp/stopped" --namespace carts --as carts-old && errs 'nothing was restored' && errs 'resume-writes --not-promoted'
[[ $err != *'not finished'* ]] || failed "it has begun: $err"

case_of 'to resume needs a confirmation, and then time catches up'
run 2 "$f" backup resume-writes && errs --not-promoted
run 1 "$f" admin backup.resume_writes && errs 'both clusters'
run 1 "$f" admin backup.resume_writes not_promoted=true stop=1 && errs 'stopped again meanwhile'
run 0 "$f" backup resume-writes --not-promoted && errs 'are resumed'
run 0 "$f" backup resume-writes --not-promoted && errs 'were not stopped'
until_does eval "! '$f' kv get -n shop brief"
until_does eval "[ \"\$('$f' kv get -n shop ticks)\" -gt $ticks ]"

case_of 'a repository that lacks the last writes is named'
start_follower --every 500ms
until_says 'it goes on' cat "$tmp/follower"
primary=$FLOTILLA_ENDPOINT
node_new "$tmp/second" "$CONFIG" && allow_http "$tmp/second/node.lua" && node_start || exit 2
second=$endpoint FLOTILLA_ENDPOINT=$primary
until_does "$f" -e "$second" store list
start_standby
until_says 'is loaded' cat "$tmp/standby"
run 1 "$f" -e "$second" backup stop-writes && errs 'is a standby'
start_writers there
stop follower
run 1 "$f" backup stop-writes --wait 10s && errs "the repository $repo lacks the last writes"
run 1 "$f" backup stop-writes --repository elsewhere && errs "choose from $repo"
writers_are_refused
run 0 "$f" backup resume-writes --not-promoted
until_does write_redis again
for endpoint in ${FLOTILLA_ENDPOINT//,/ }; do until_does "$f" -e "$endpoint" kv put -n carts again 1; done
until_says 'flotilla_writes_stopped 0' http /metrics

case_of 'the time of a stop is refused after the writes were resumed'
start_follower --every 500ms
stop_writes
stale=$stopped_at
run 0 "$f" backup resume-writes --not-promoted
until_does has_reached "$(now)"
stop standby
run 1 "$f" -e "$second" restore "$repo" --promote --stopped-at "$stale" && errs 'has resumed its writes after that stop'
run 1 "$f" -e "$second" restore "$repo" --promote --as-is --stopped-at "$stale" && errs 'give its new time'
start_standby
until_does write_redis resumed
for endpoint in ${FLOTILLA_ENDPOINT//,/ }; do until_does "$f" -e "$endpoint" kv put -n carts again 2; done

case_of 'a switchover under load'
start_writers over
stop_writes
writers_are_refused
promote
ready=$tmp/second/ready
has_all_writes

case_of 'and its return'
cluster_kill_all
start_follower --every 500ms --new-cluster
until_says 'it goes on' cat "$tmp/follower"
primary=$FLOTILLA_ENDPOINT
start_cluster "$tmp/rebuilt"
second=$FLOTILLA_ENDPOINT FLOTILLA_ENDPOINT=$primary
start_standby
until_says 'is loaded' cat "$tmp/standby"
start_writers back
stop_writes
writers_are_refused
promote
ready=$tmp/rebuilt/1.ready
has_all_writes
finish
