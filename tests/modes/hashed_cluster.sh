#!/usr/bin/env bash
# Tests a hash namespace with real processes. Every store and gateway must answer as for a strong namespace, also after
# regions were split, and after a store that led regions was killed.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
at() { # NODE COMMAND...: sends `flotilla kv COMMAND` to this node, for the hash namespace `events`
    local node=$1
    shift
    "$f" -n events kv "$@" -e "127.0.0.1:${cluster_ports[node]}"
}

case_of 'a hash namespace'
cluster_run "$tmp" 3 'policy = { interval_ms = 500 }, storage = { ballast_bytes = 0 },'
cluster_gateway 4
until_does "$f" namespace create events --mode hash --buckets 16
run 3 "$f" namespace create many --mode hash:5000
errs 'hash:64'
run 2 "$f" namespace create odd --buckets 5
errs '--mode hash'
until_does at 4 put k v

case_of 'regions are split between buckets'
run 0 "$f" region split -n events k
run 0 "$f" region find -n events k -o json
says '"start_key": "2:\u0000'
for key in a b c; do "$f" region split -n events $key >/dev/null 2>&1; done

case_of 'a region with one bucket is split inside it'
run 0 "$f" namespace create single --mode hash --buckets 1
for key in a m z; do until_does "$f" -n single kv put $key v; done
run 0 "$f" region split -n single m # at the start of the bucket
until_does "$f" region split -n single m
run 0 "$f" region find -n single z -o json
says '\u0000\u0000m"'
run 0 "$f" -n single kv scan -o raw
[ "$(cut -f1 <<<"$out" | xargs)" = 'a m z' ] || failed "other keys: $out"

case_of 'every node answers for every key'
for i in 1 2 3 4; do
    run 0 at $i put "from:$i" "$i"
    run 0 at $((i % 4 + 1)) get "from:$i"
    is "$i"
    run 0 at $i cas "versioned:$i" --expect 0 one
    run 1 at $((i % 4 + 1)) cas "versioned:$i" --expect 0 two
    run 0 at $i delete "from:$i"
    run 1 at $((i % 4 + 1)) get "from:$i"
done
run 0 at 4 delete k

case_of 'a load and a dump have the same rows as in a strong namespace'
run 0 "$f" namespace create plain
for i in {1000..5999}; do echo "{\"key_text\":\"order:$i\",\"value_text\":\"value $i\"}"; done >"$tmp/rows"
run 0 "$f" -n plain kv load "$tmp/rows"
run 0 at 4 load "$tmp/rows"
"$f" -n plain kv dump >"$tmp/plain" || failed 'the strong namespace is not dumped'
for i in 1 4; do
    at $i dump --raw >"$tmp/hashed" || failed "node $i does not dump"
    cmp "$tmp/plain" "$tmp/hashed" || failed "the dump of node $i differs: $(wc -l <"$tmp/hashed") rows"
done
run 0 at 2 scan --from order:2998 --to order:3001 --keys-only -o raw
is "$(printf 'order:2998\norder:2999\norder:3000')"

case_of 'a client stays with the node that it has asked first'
for i in 1 2 3; do
    run 0 at $i load "$tmp/rows"
    run 0 "$f" admin metrics -e "127.0.0.1:${cluster_ports[i]}"
    grep -q 'method="Batch",code="OK" *[1-9]' "$tmp/out" || failed "node $i has got no batch of its client"
done

case_of 'a client does not part a batch where a region begins'
batches() { "$f" admin metrics -e "127.0.0.1:${cluster_ports[1]}" | sed -n 's/.*method="Batch",code="OK" *//p'; }
before=$(batches)
# In a hash namespace, a region begins at a bucket number, such as 00 05, not at a user's key. A client that wrongly
# compared user keys with it would send the two keys below (00 00 61 and 00 0f 61) in two batches. They must go in one.
printf '{"key":"%s","value":"YQ=="}\n' AABh AA9h >"$tmp/binary"
run 0 at 1 load "$tmp/binary"
[ "$(batches)" = $((before + 1)) ] || failed "$(($(batches) - before)) batches were sent, not 1"
run 0 at 1 delete --hex 000061
run 0 at 1 delete --hex 000f61

case_of 'a shard function keeps keys together'
echo "return function(key) return key:match('^[^/]*') end" >"$tmp/head.lua"
echo 'return function(key) return #key end' >"$tmp/length.lua"
run 1 "$f" namespace create odd --mode hash --shard-by "$tmp/length.lua"
errs 'must return a string'
run 2 "$f" namespace create odd --shard-by "$tmp/head.lua"
run 0 "$f" namespace create accounts --mode hash --buckets 16 --shard-by "$tmp/head.lua"
until_does "$f" -n accounts kv put alice/0 0 -e "127.0.0.1:${cluster_ports[4]}"
for i in 1 2 3 4; do
    run 0 "$f" -n accounts kv put "alice/$i" "$i" -e "127.0.0.1:${cluster_ports[i]}"
    run 0 "$f" -n accounts kv get "alice/$i" -e "127.0.0.1:${cluster_ports[i % 4 + 1]}"
    is "$i"
done
run 0 "$f" -n accounts kv load "$tmp/rows"
run 0 "$f" -n accounts kv scan --limit 5 --keys-only -o raw
is "$(printf 'alice/0\nalice/1\nalice/2\nalice/3\nalice/4')"

case_of 'after the leader is killed'
leader=$(cluster_leader)
cluster_kill "$leader"
run 0 at 4 load "$tmp/rows"
at 4 dump --raw >"$tmp/hashed" || failed 'the gateway does not dump'
cmp "$tmp/plain" "$tmp/hashed" || failed 'the dump differs'

finish
