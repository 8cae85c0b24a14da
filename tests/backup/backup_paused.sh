#!/usr/bin/env bash
# A restored copy keeps still until it is resumed, and the timers of a live app can be paused.
# shellcheck disable=SC2119 source=../setup.sh
. "$(dirname "$0")/../setup.sh"
node_new "$tmp/node" "redis = { address = '127.0.0.1:0', databases = { 'cache', 'old-cache' } }, storage = { ballast_bytes = 0 }," &&
    node_start || exit 2
redis() { redis-cli -p "$(sed 's/.*redis on [^:]*:\([0-9]*\).*/\1/' "$tmp/node/ready")" "$@"; }
mkdir -p "$tmp/app/procedures"
cat >"$tmp/app/procedures/begin.lua" <<'LUA'
return function(tx, delay)
  tx:put('order', 'open')
  tx:schedule('order', delay, 'tidy')
end
LUA
echo "return function(tx) tx:delete('order') end" >"$tmp/app/procedures/tidy.lua"
echo "return function(tx) return { tx:get('a'), tx:get('z'), tx:ttl('a') > 1 } end" >"$tmp/app/procedures/look.lua"
until_does "$f" app push "$tmp/app" -n shop
until_does "$f" namespace create cache --mode redis
is_gone() { [ "$("$f" kv get -n "$1" "$2" >/dev/null 2>&1; echo $?)" = 1 ]; }
# Waits until the sweeper has done a round in another namespace, after a second for the pause to arrive.
let_time_pass() {
    run 0 "$f" app push "$tmp/app" -n clock
    run 0 "$f" call -n clock begin 2s
    until_does is_gone clock order
}

case_of 'a live app is paused'
run 0 "$f" app pause -n shop && errs 'app resume'
run 1 "$f" app pause -n default && errs 'txn'
let_time_pass
run 0 "$f" call -n shop begin 1ms
run 0 "$f" kv put -n shop brief 1 --ttl 100ms
let_time_pass
run 0 "$f" kv get -n shop order
run 1 "$f" kv get -n shop brief
run 0 "$f" app timers -n shop && errs paused
run 0 "$f" backup create "$tmp/paused.backup"
run 0 "$f" app resume -n shop && errs 'no longer paused'
until_does is_gone shop order
run 0 "$f" app resume -n shop && errs 'was not paused'

case_of 'a backup keeps that pause'
run 0 "$f" restore "$tmp/paused.backup" -n shop --as was-paused && errs '"was-paused" is paused'
run 0 "$f" namespace list && out=$(grep was-paused <<<"$out") && says timers

case_of 'a copy keeps still'
run 0 "$f" call -n shop begin 8s
run 0 "$f" lease grant -n shop worker --ttl 8s
run 0 "$f" kv put -n shop leased 1 --lease worker
for key in a m z; do run 0 "$f" kv put -n shop $key 1 --ttl 8s; done
if command -v redis-cli >/dev/null; then
    for words in 'set text 1 ex 8' 'rpush list 1 2' 'expire list 8'; do
        # shellcheck disable=SC2086 # several words
        run 0 redis $words
    done
else
    echo 'SKIP: the keys of Redis need redis-cli'
fi
run 0 "$f" backup create "$tmp/all.backup"
for key in order leased z; do until_does is_gone shop $key; done
run 0 "$f" restore "$tmp/all.backup" -n shop --as running && errs 'restore it with --paused'
until_does is_gone running order
run 0 "$f" restore "$tmp/all.backup" -n shop --as old --paused && errs 'app resume -n old'
run 0 "$f" restore "$tmp/all.backup" -n cache --as old-cache --paused
for round in 'at first' 'after a split and a restart'; do
    case_of "the copy $round"
    let_time_pass
    until_does "$f" call -n old look -o json && out=$(jq -c . <<<"$out") && is '["1","1",true]'
    run 0 "$f" txn -n old if-exists a if-exists z put written 1
    run 1 "$f" kv cas -n old m 2 --expect 0
    run 0 "$f" kv scan -n old -o raw && out=$(cut -f 1 <<<"$out" | xargs) && is 'a leased m order worker written z'
    if command -v redis-cli >/dev/null; then
        run 0 redis -n 1 get text && is 1
        run 0 redis -n 1 llen list && is 2
        run 0 redis -n 0 exists text list && is 0
    fi
    [ "$round" != 'at first' ] || { until_does "$f" region split -n old n && node_kill && node_start; }
done

case_of 'a backup keeps the pause of a namespace without an app'
run 0 "$f" backup create "$tmp/copies.backup"
run 0 "$f" restore "$tmp/copies.backup" -n old-cache --as older-cache && errs '"older-cache" is paused'
run 0 "$f" namespace list && out=$(grep older-cache <<<"$out") && says 'timers, expiry'

case_of 'the copy is resumed'
run 0 "$f" app pause -n old
run 0 "$f" kv get -n old a
run 0 "$f" app resume -n old
for key in order leased a z; do until_does is_gone old $key; done
finish
