#!/usr/bin/env bash
# `backup follow` while replicas move. It asks store 1, which is chosen among equals, but lacks some changes.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
repo=$tmp/repo
# shellcheck source=../lib/follow-lib.sh
. tests/lib/follow-lib.sh
clean_up() { stop follower; }
region_of() { "$f" region find -n shop "$1" -o json | jq .id; }
# lacks KEY STORE: succeeds if the two other stores have the key's region, and else asks for that.
lacks() {
    local id
    id=$(region_of "$1")
    "$f" region list -o json | jq -e ".[] | select(.id == $id) | (.stores | sort) == [1, 2, 3] - [$2]" && return
    for store in 1 2 3; do "$f" region move "$id" "$2" $store; done
    return 1
}

cluster_run "$tmp" 3 'storage = { ballast_bytes = 0 }, policy = { interval_ms = 0, params = { repair = { replicas = 2 } } },'
first=127.0.0.1:${cluster_ports[1]}
run 0 "$f" backup init "$repo" --keys "$tmp/keys"
until_does "$f" namespace create shop
for key in a m t; do until_does "$f" region split -n shop $key; done
for key in 0 a t; do until_does lacks $key 3; done
until_does lacks m 1
FLOTILLA_ENDPOINT=$first start_follower --every 500ms
until_says 'it goes on' cat "$tmp/follower"

case_of 'the changes of a region come from a store that has it'
for key in a m t; do run 0 "$f" kv put -n shop $key 1; done
until_does has_reached "$(now)"
run 0 "$f" restore "$repo" -n shop --as copy
run 0 "$f" kv scan -n copy --keys-only -o raw && is $'a\nm\nt'

case_of 'a replica that came by a copy lacks earlier changes, also after a merge'
stop follower
run 0 "$f" kv put -n shop m 2
until_does lacks m 3
until_does "$f" region merge "$(region_of a)"
FLOTILLA_ENDPOINT=$first start_follower --every 500ms
until_does has_reached "$(now)"
run 0 "$f" restore "$repo" -n shop --as merged
run 0 "$f" kv get -n merged m && is 2
run 1 grep missed "$tmp/follower"

case_of 'all replicas move while nobody reads the changes'
stop follower
for store in 1 2 3; do
    for key in t "t$store"; do until_does "$f" kv put -n shop "$key" $store; done
    until_does lacks t $store
done
FLOTILLA_ENDPOINT=$first start_follower --every 500ms
until_does has_reached "$(now)"
run 0 "$f" restore "$repo" -n shop --as moved
run 0 "$f" kv scan -n moved --prefix t -o raw && is $'t\t3\nt1\t1\nt2\t2\nt3\t3'
run 1 grep missed "$tmp/follower"
finish
