#!/usr/bin/env bash
# Tests gateways: nodes without data that serve the whole cluster. A client of a gateway connects to no store, no
# replica is placed on a gateway, and a gateway may be killed and lose its directory at any time.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

# Prints how many connections the three stores together have accepted so far.
accepted() {
    local i sum=0 n
    for i in 1 2 3; do
        n=$("$f" admin metrics prefix=flotilla_connections_accepted_total -e "127.0.0.1:${cluster_ports[i]}" -o json | sed -n 's/.*"value": *\([0-9]*\).*/\1/p')
        sum=$((sum + n))
    done
    echo $sum
}
gateway_row() { "$f" store list -o raw | awk '/gateway/'; }

case_of 'a cluster and a gateway'
cluster_run "$tmp" 3 'policy = { interval_ms = 500 }, storage = { ballast_bytes = 0 },'
stores=$FLOTILLA_ENDPOINT
cluster_gateway 4
export FLOTILLA_ENDPOINT=127.0.0.1:${cluster_ports[4]}
until_says gateway "$f" store list

case_of 'it serves every key, and its clients connect to no store'
until_does "$f" region split k5
before=$(accepted)
for i in {1..9}; do run 0 "$f" kv put "k$i" "v$i"; done
run 0 "$f" kv get k7
is v7
run 1 "$f" kv get nothing
run 0 "$f" kv scan --keys-only -o raw
is "$(printf 'k%s\n' {1..9})"
# This value would fill a segment of the gateway's own write-ahead log (1 MiB). The gateway must accept it all the same,
# because it only forwards values and does not log them.
head -c 786000 /dev/urandom | base64 -w 0 >"$tmp/large"
run 0 sh -c '"$0" kv put large - <"$1"' "$f" "$tmp/large"
run 0 "$f" kv delete large
run 0 "$f" kv cas counter --expect 0 one
run 1 "$f" kv cas counter --expect 0 two
for ((i = 1000; i < 4000; i++)); do printf '{"key_text":"r%d","value_text":"%d"}\n' $i $((i * i)); done >"$tmp/rows"
run 0 "$f" kv load "$tmp/rows"
run 0 "$f" kv dump --raw
checks=$((checks + 1))
[ "$(wc -l <"$tmp/out")" = 3009 ] || failed "$(wc -l <"$tmp/out") rows of 3009"
run 0 "$f" tso --count 3
run 0 "$f" namespace create orders
run 0 "$f" -n orders kv put 1 apples
run 0 "$f" -n orders kv get 1
is apples
# accepted() itself makes 3 to 6 connections.
grown=$(($(accepted) - before))
checks=$((checks + 1))
[ $grown -le 8 ] || failed "clients of the gateway have connected to stores: $grown connections"

case_of 'a namespace that was just created is not denied'
run 0 "$f" assert keygen "$tmp/me.key"
run 0 "$f" assert sign --key "$tmp/me.key" a b c -o json
cp "$tmp/out" "$tmp/a.json"
address=$(sed -n 's/^ready.*http on \(127\.0\.0\.1:[0-9]*\).*/\1/p' "$tmp/4.ready" | head -1)
# Without an address, curl would contact another host.
[ -n "$address" ] || die 'the gateway does not say where it serves HTTP'
for name in one two three; do
    run 0 "$f" namespace create $name --mode assertion -e "$stores"
    for ((tries = 0, code = 503; code == 503 && tries < 50; tries++)); do
        code=$(curl --noproxy '*' -s -o /dev/null -w '%{http_code}' -H 'Content-Type: application/json' -d @"$tmp/a.json" "http://$address/assertions?namespace=$name")
        sleep 0.1
    done
    checks=$((checks + 1))
    [ "$code" = 201 ] || failed "namespace $name: HTTP status $code"
done

case_of 'it passes on the question why a region is where it is'
until_says 'policy   the leader of region 1 is the PD leader' "$f" region why 1 --decisions 20
says 'split 1 at 1:k5'
run 0 "$f" region why 1 -o json
out=$(grep -c '"obstacles"' <<<"$out")
is 3
run 0 "$f" console --eval 'why(1)'
says 'votes, and does not lead'
until_errs 'there is no region 999' "$f" region why 999 # a new PD leader cannot tell yet

case_of 'nothing is placed on it'
id=$(gateway_row | cut -f1)
run 1 "$f" region move 1 1 "$id"
errs 'gateway'
run 1 "$f" store remove "$id"
errs 'stop it'
run 0 "$f" store drain 3 # the replicas of store 3 have to stay: a gateway takes none
sleep 3
checks=$((checks + 1))
[ "$("$f" store show "$id" -o json | sed -n 's/.*"regions": *\([0-9]*\).*/\1/p')" = 0 ] || failed 'it has regions'
run 0 "$f" store serve 3
until_says '"ok": true' "$f" region check -o json

case_of 'after the leader is killed, its clients only notice a pause'
cluster_kill "$(FLOTILLA_ENDPOINT=$stores cluster_leader)"
run 0 "$f" kv put k5 again
run 0 "$f" kv get k5
is again

case_of 'it restarts without its directory'
du=$(du -sm "$tmp/4" | cut -f1)
checks=$((checks + 1))
[ "$du" -le 8 ] || failed "its directory has $du MiB"
cluster_kill 4
rm -rf "$tmp/4"
cluster_start 4 || die 'the gateway did not restart'
run 0 "$f" kv get k5
is again
# Wait until the cluster lists only one gateway, and that one has a new id.
for ((tries = 0; tries < 150; tries++)); do
    rows=$(gateway_row)
    [ "$(grep -c . <<<"$rows")" != 1 ] || [ "$(cut -f1 <<<"$rows")" = "$id" ] || break
    sleep 0.2
done
checks=$((checks + 1))
[ "$(grep -c . <<<"$rows")" = 1 ] && [ "$(cut -f1 <<<"$rows")" != "$id" ] || failed "the old gateway is still listed: $rows"

case_of 'any gateway may be killed: its clients continue with another one'
FLOTILLA_ENDPOINT=$stores cluster_gateway 5
# Two clients use both gateways until $tmp/stop exists. One writes and reads values, the other adds assertions.
both=127.0.0.1:${cluster_ports[4]},127.0.0.1:${cluster_ports[5]}
export FLOTILLA_LIBRARY=${FLOTILLA_LIBRARY:-$(dirname "$f")/../lib/libflotilla.so}
clean_up() { kill "$client" 2>/dev/null; }
luajit tests/lib/steady-client.lua "$both" 120 "$tmp/stop" >"$tmp/steady" 2>&1 &
client=$!
count=0
: >"$tmp/new"
while [ ! -e "$tmp/stop" ]; do
    "$f" -n one assert new --key "$tmp/me.key" gateways count "$((++count))" -o raw -e "$both" >>"$tmp/new" || break
done 2>"$tmp/new.err" &
author=$!
# Succeeds when $goal assertions have been acknowledged.
continues() { [ "$(wc -l <"$tmp/new")" -ge "$goal" ]; }
for i in 4 5; do
    cluster_kill $i
    rm -rf "${tmp:?}/$i" # a gateway can start without its directory
    goal=$(($(wc -l <"$tmp/new") + 10))
    until_does continues
    cluster_start $i || die "gateway $i did not restart"
done
touch "$tmp/stop"
wait $client || failed "a request has failed: $(cat "$tmp/steady")"
wait $author
checks=$((checks + 2))
[ ! -s "$tmp/new.err" ] || failed "an assertion was refused: $(cat "$tmp/new.err")"
run 0 "$f" -n one assert query gateways --limit 0 -o raw -e "$stores"
[ "$(wc -l <"$tmp/out")" = "$(wc -l <"$tmp/new")" ] || failed "$(wc -l <"$tmp/out") assertions are there, $(wc -l <"$tmp/new") were acknowledged"

case_of 'trace ids are in the logs of gateways and stores'
leader_of() { "$f" admin region.find "$@" -o json | tr -d ' "\n' | sed 's/.*leader:\([0-9]*\).*/\1/'; }
# slowly LEADER COMMAND...: runs a command that writes, while all stores but LEADER are stopped for half a second. This
# makes the write slow, and nodes log slow requests that have a trace id.
slowly() {
    local leader=$1 i others=()
    shift
    for i in 1 2 3; do [ "$i" = "$leader" ] || [ -z "${cluster_pids[i]}" ] || others+=("${cluster_pids[i]}"); done
    kill -STOP "${others[@]}"
    "$@" &
    client=$!
    sleep 0.5
    kill -CONT "${others[@]}"
    wait $client || failed "$* has failed"
}
# is_logged TEXT: succeeds if the logs of the gateway and of $leader have the text. Callers repeat the write until then:
# it is not slow if its client starts late, and another store may have become the leader.
is_logged() { grep -q "$1" "$tmp/4.log" && grep -q "$1" "$tmp/$leader.log"; }
cat >"$tmp/traced.lua" <<LUA
package.path = 'client/lua/?.lua;' .. package.path
local db = assert(require 'flotilla'.open { endpoint = '127.0.0.1:${cluster_ports[4]}' })
assert(not db:set_trace '00-1')
assert(db:set_trace '00-11111111111111111111111111111111-00f067aa0ba902b7-01')
assert(db:put('traced', 'yes'))
if arg[1] == 'create' then assert(db:admin('namespace.create', '{"name":"traced"}')) end
LUA
run 0 luajit "$tmp/traced.lua" create
line='trace=11111111111111111111111111111111 method=RawPut result=OK'
for _ in {1..10}; do
    until_does leader_of key=traced
    leader=$out
    slowly "$leader" luajit "$tmp/traced.lua"
    ! is_logged "$line" || break
done
run 0 is_logged "$line"
until_says 'name=traced trace=11111111111111111111111111111111' "$f" audit list -o raw
address=$(sed -n 's/^ready.*http on \(127\.0\.0\.1:[0-9]*\).*/\1/p' "$tmp/4.ready" | head -1)
[ -n "$address" ] || die 'the gateway does not say where it serves HTTP'
line='trace=22222222222222222222222222222222 method=AppendAssertion result=OK'
for attempt in {1..10}; do
    run 0 "$f" assert sign --key "$tmp/me.key" traced over "http $attempt" -o json
    cp "$tmp/out" "$tmp/a.json"
    until_does leader_of namespace=one 'key={"base64":"AAA="}' # the key 00 00: where shard 0 begins
    leader=$out
    slowly "$leader" curl --noproxy '*' -s -o /dev/null -H 'Content-Type: application/json' -d @"$tmp/a.json" \
        -H 'traceparent: 00-22222222222222222222222222222222-00f067aa0ba902b7-01' "http://$address/assertions?namespace=one"
    ! is_logged "$line" || break
done
run 0 is_logged "$line"

case_of 'the directories of all stores are put back from older copies'
serves() { "$f" kv get k5 -e "$stores"; }
for i in 1 2 3; do cluster_kill $i; done
mkdir "$tmp/copies"
cp -a "$tmp"/{1,2,3} "$tmp/copies"
# Restart the stores twice, so that the gateway remembers higher start counters than the copies have. When the copies
# are put back, the gateway must not refuse them as outdated.
for _ in 1 2; do
    for i in 1 2 3; do
        cluster_kill $i
        cluster_start $i || die "store $i did not start"
    done
    until_does "$f" kv get k5
done
for i in 1 2 3; do cluster_kill $i; done
rm -rf "${tmp:?}"/{1,2,3}
cp -a "$tmp/copies"/{1,2,3} "$tmp"
for i in 1 2 3; do cluster_start $i || die "store $i did not start"; done
until_does serves
sleep 3
run 0 serves
checks=$((checks + 1))
! ls "$tmp"/[123]/REFUSED 2>/dev/null || failed 'a gateway has ended stores for good'

finish
