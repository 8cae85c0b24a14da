#!/usr/bin/env bash
# Replaces the stores of a running cluster: two join, one is drained and removed, one is lost and returns with an empty
# disk, one starts from an older copy of its directory. The shipped policies move the replicas, and no data may change.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
quick="policy = { interval_ms = 500, params = { placement = { max_down_ms = 3000 } } }, storage = { ballast_bytes = 0 },"

data() { "$f" kv dump | sha256sum; }
same() { # checks that the data is still that of $before
    checks=$((checks + 1))
    [ "$(data)" = "$before" ] || failed 'the data has changed'
}
# until_holds N STORE: waits until the store has N replicas.
until_holds() {
    local tries have=''
    for ((tries = 0; tries < 300; tries++)); do
        have=$("$f" admin store.list -o raw 2>/dev/null | awk -v id="$2" '$1 == id { print $5 }')
        [ "$have" != "$1" ] || break
        sleep 0.2
    done
    checks=$((checks + 1))
    [ "$have" = "$1" ] || failed "store $2 has $have replicas, not $1"
}

case_of 'three stores'
cluster_run "$tmp" 3 "$quick"
for ((i = 1000; i < 3000; i++)); do printf '{"key_text":"k%d","value_text":"%d"}\n' $i $((i * i)); done >"$tmp/rows"
run 0 "$f" kv load "$tmp/rows"
before=$(data)
until_does "$f" region split k2000 -o json
says '"new_region"'
run 0 "$f" region list # the split is visible at once to the client that requested it
says '1:k2000'
run 0 "$f" region split k2000 -o json # a region begins there
says '"new_region"'
run 0 "$f" region split k2500 # must succeed even if a policy moves replicas of the new region meanwhile
until_says '"ok": true' "$f" region check -o json
says '"regions": 3'

case_of 'two stores join'
for i in 4 5; do cluster_join "$tmp" $i "$quick" && cluster_start $i || die "node $i did not join"; done
until_says ":${cluster_ports[5]} " "$f" admin store.list
same

case_of 'the console of every node reads regions that other nodes lead'
all=$FLOTILLA_ENDPOINT
for i in 1 2 3 4 5; do
    export FLOTILLA_ENDPOINT=127.0.0.1:${cluster_ports[$i]}
    run 0 "$f" console --eval 'kv.get("k1000") .. " " .. kv.get("k2999")'
    is '1000000 8994001'
    run 0 "$f" console --eval 'local r = kv.scan{ from = "k1998", limit = 5 }; return #r .. r[1].key .. r[5].key' # across the region boundary
    is '5k1998k2002'
    run 0 "$f" console --eval 'tso().first > tso(3).first'
    is false
    run 0 "$f" console --eval 'tso(3).count'
    is 3
    run 1 "$f" console --eval 'tso(-1)'
    errs INVALID_ARGUMENT
    run 0 "$f" admin namespace.create name=from_$i
    run 1 "$f" console --eval "admin.namespace.create{ name = 'from_$i' }"
    errs 'exists'
done
export FLOTILLA_ENDPOINT=$all

case_of 'a store restarts with a new address and a config without other stores'
cluster_kill 5
cluster_ports[5]=$(free_port) || die 'there is no free port'
sed -i "s/address = '127.0.0.1:[1-9][0-9]*'/address = '127.0.0.1:${cluster_ports[5]}'/; /cluster =/d" "$tmp/5.lua"
cluster_start 5 || die 'node 5 did not start again'
until_says ":${cluster_ports[5]} " "$f" admin store.list
until_says '"ok": true' "$f" admin region.check -o json
FLOTILLA_ENDPOINT=127.0.0.1:${cluster_ports[5]} same

case_of 'a store is drained and removed'
run 0 "$f" admin store.drain id=1
until_holds 0 1
run 0 "$f" policy decisions
says 'store 1 is draining'
says 'done after'
run 0 "$f" admin store.remove id=1
wait "${cluster_pids[1]}"
code=$?
cluster_pids[1]=''
checks=$((checks + 1))
[ $code = 3 ] || failed "the node that was removed ended with $code, not 3"
same

case_of 'a store is lost'
cluster_kill 2
for ((tries = 0; tries < 600; tries++)); do
    out=$("$f" region check -o json 2>/dev/null)
    code=$?
    case $out in *'"ok": false'*) break ;; esac
    sleep 0.05
done
checks=$((checks + 1))
[ $code = 1 ] || failed "region check exits with $code where replicas are missing: $out"
for i in 3 4 5; do # consoles of all nodes wait for the next leader
    FLOTILLA_ENDPOINT=127.0.0.1:${cluster_ports[$i]} run 0 "$f" console --eval 'kv.get("k1000") .. " " .. kv.get("k2999")'
    is '1000000 8994001'
done
until_holds 0 2
until_says '"ok": true' "$f" admin region.check -o json
run 0 "$f" region check
same

case_of 'the lost store returns without its data'
rm -rf "$tmp/2"
run 0 "$f" init --config "$tmp/2.lua"
"$f" start --config "$tmp/2.lua" >"$tmp/2.ready" 2>>"$tmp/2.log"
code=$?
checks=$((checks + 1))
[ $code = 3 ] || failed "the node whose store id belongs to another directory ended with $code, not 3"
checks=$((checks + 1))
grep -q 'the cluster refuses this store' "$tmp/2.log" || failed "its log has no reason: $(tail -2 "$tmp/2.log")"
same

# refused TEXT: starts node 4, which must exit with 3 and print TEXT.
refused() {
    timeout 60 "$f" start --config "$tmp/4.lua" >"$tmp/4.ready" 2>"$tmp/4.refused"
    code=$?
    checks=$((checks + 2))
    [ $code = 3 ] || failed "an older copy of node 4 ended with $code, not 3"
    grep -q "$1" "$tmp/4.refused" || failed "it does not print '$1': $(tail -2 "$tmp/4.refused")"
}
case_of 'an older copy of a data directory'
id=$("$f" admin store.list -o raw | awk -v port=":${cluster_ports[4]}$" '$2 ~ port { print $1 }')
# the start counter of store 4, as the cluster knows it before the copy is made
known=$("$f" store show "$id" -o json | sed -n 's/.*"starts": *\([0-9]*\).*/\1/p')
cluster_kill 4
cp -a "$tmp/4" "$tmp/older"
cluster_start 4 || die 'node 4 did not start again'
run 0 "$f" kv put k1 later
# Waits until a heartbeat has reported this start. From then on, the lower start counter shows that the copy is older.
until_says "\"starts\": $((known + 1))" "$f" store show "$id" -o json
until_says '"ok": true' "$f" admin region.check -o json
before=$(data)
cluster_kill 4
mv "$tmp/4" "$tmp/newest"
mv "$tmp/older" "$tmp/4"
refused 'runs on an older copy of its data directory'
refused 'its cluster has refused this directory' # node 4 remembers the refusal, and does not ask the cluster again
rm -rf "$tmp/4"
mv "$tmp/newest" "$tmp/4"
cluster_start 4 || die 'node 4 did not start with its own directory'
until_says '"ok": true' "$f" admin region.check -o json
FLOTILLA_ENDPOINT=127.0.0.1:${cluster_ports[4]} same

finish
