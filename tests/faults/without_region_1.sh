#!/usr/bin/env bash
# Nodes that restart while region 1 is out of reach serve their keys by every API. Node 1 has region 1, node 2 the only
# replicas of the keys "eu...", and node 3 no replicas. Node 4 is a gateway.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
common="storage = { segment_bytes = '4MiB', ballast_bytes = 0 }, policy = { params = { repair = { replicas = 1 } } },"

cluster_run "$tmp" 1 "$common"
for node in 2 3; do
    cluster_join "$tmp" $node "$common redis = { address = '127.0.0.1:0' }," || die "node $node did not join"
    sed -i "s/cluster = { /&labels = 'area=eu,node=$node', /; s/http = { /&data_api = true, /" "$tmp/$node.lua"
    cluster_start $node || die "node $node did not start"
done
cluster_gateway 4
mkdir -p "$tmp/policy/rules" "$tmp/app/procedures"
cat >"$tmp/policy/rules/areas.lua" <<'LUA'
local eu = { { namespace = 'shop', prefix = 'eu' }, { namespace = 'redis', prefix = 'eu' } }
return {
  { name = 'eu', scope = eu, may_hold = function(store) return store.labels.node == '2' end },
  { name = 'us', except = eu, may_hold = function(store) return store.labels.area ~= 'eu' end },
}
LUA
echo "return function(tx, key) tx:add(key, 1) return 'bumped' end" >"$tmp/app/procedures/bump.lua"
echo "return function() return 'no keys' end" >"$tmp/app/procedures/plain.lua"
until_does "$f" namespace create redis --mode redis
until_says 'http-idempotency ' "$f" namespace list # the nodes create it before its first use
run 0 "$f" namespace create shop --mode txn --history 5m
run 0 "$f" app push "$tmp/app" -n shop # before the splits and moves, which have to take it along
until_does "$f" policy push "$tmp/policy" --yes --no-preview
rules_hold() { [ "$("$f" policy rules | grep -c ' holds')" = 2 ]; }
until_does rules_hold

http_of() { sed -n 's/.*http on \([^ ,]*\).*/\1/p' "$tmp/$1.ready"; }
# redis NODE COMMAND: prints the first line of the reply
redis() {
    local port line
    port=$(grep 'serving the Redis protocol' "$tmp/$1.log" | tail -1 | sed 's/.*address=[^:]*:\([0-9]*\).*/\1/')
    exec 3<>"/dev/tcp/127.0.0.1/$port"
    printf '%s\r\n' "$2" >&3
    read -r -t 60 line <&3
    exec 3>&-
    echo "${line%$'\r'}"
}
# adds NODE KEY: adds 1 to the key, with the key as its Idempotency-Key
adds() {
    curl -s "http://$(http_of "$1")/v1/txn?namespace=shop" -H "Idempotency-Key: once-$2" -H 'Content-Type: application/json' \
        -d "{\"writes\": [{\"add\": \"$2\"}]}"
}

until_says '"sum":"1"' adds 2 eu/before
cluster_kill 1
for node in 2 3; do
    cluster_kill $node
    cluster_start $node || die "node $node did not start again"
done
for node in 3 2; do
    case_of "node $node"
    at=$cluster_host:${cluster_ports[node]} http=http://$(http_of $node)
    until_says ok curl -s "$http/readyz?scope=local"
    run 0 "$f" kv put -e "$at" -n shop eu/a 1 --timeout 60000
    run 0 "$f" txn -e "$at" -n shop put eu/b 1 put eu/c 1 --timeout 60000
    run 0 "$f" call -e "$at" -n shop bump eu/n --timeout 60000
    says bumped
    run 0 "$f" call -e "$at" -n shop plain --timeout 60000
    says 'no keys'
    run 0 redis $node "SET eu:$node 1"
    is +OK
    run 0 redis $node "EVAL \"return redis.call('INCR', 'eu:$node')\" 0"
    is :2
    for key in eu/before eu/sum eu/sum; do until_says '"sum":"1"' adds $node $key; done
    run 0 curl -s "$http/v1/call/bump?namespace=shop" -H 'Idempotency-Key: call' -H 'Content-Type: application/json' -d '["eu/called"]'
    says bumped
    run 0 "$f" kv get -e "$at" -n shop eu/called --timeout 60000
    is 1
done

case_of 'a fresh snapshot names no region that the node does not know'
until_says 'one that this node has not heard of' curl -s "$http/v1/snapshot?namespace=shop"

case_of 'readiness'
run 0 curl -s -w '%{http_code}' "$http/readyz?scope=near"
says 400
cluster_kill 2 # node 3 still reaches the gateway, which has no keys
until_says 'no store can be reached' curl -s "http://$(http_of 3)/readyz?scope=local"

finish
