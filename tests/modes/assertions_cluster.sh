#!/usr/bin/env bash
# Signed assertions in a cluster of real processes. Every node and gateway accepts them, also after the leader was
# killed. Each is stored once. A store that was down catches up.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

case_of 'a cluster and a gateway'
cluster_run "$tmp" 3 'policy = { interval_ms = 500 }, storage = { ballast_bytes = 0 },'
cluster_gateway 4
run 0 "$f" assert keygen "$tmp/key"
run 0 "$f" namespace create facts --mode assertion --buckets 8
gateway=127.0.0.1:${cluster_ports[4]}
# new ARGUMENTS...: submits an assertion; prints its id, stamp and shard, and true if it was there already
new() { "$f" -n facts assert new --key "$tmp/key" -o raw "$@"; }

case_of 'every node accepts an assertion, which is stored once'
until_does new -e "$gateway" sensor:1 temperature 20
for i in 1 2 3 4; do
    run 0 new -e "127.0.0.1:${cluster_ports[i]}" sensor:1 temperature 21
    [ $i = 1 ] && first=$out
done
[ "$(cut -f1-3 <<<"$out")" = "$(cut -f1-3 <<<"$first")" ] || failed "other id or stamp: $out, not $first"
[ "$(cut -f4 <<<"$out")" = true ] || failed 'a repetition is a duplicate'

case_of 'the first HTTP request for an unknown namespace gets 404 from every node'
# first_answer ADDRESS: prints the HTTP status of a query in a namespace whose name the node has not seen before
first_answer() { curl --noproxy '*' -s -o /dev/null -w '%{http_code}' "http://$1/assertions?subject=s&namespace=n$(date +%s%N)"; }
for i in 1 2 3; do
    http=$(sed -n 's/^ready.* http on \(127\.0\.0\.1:[0-9]*\).*/\1/p' "$tmp/$i.ready")
    [ -n "$http" ] || die 'the node does not say where it serves HTTP' # else curl could contact another server
    until_says 404 first_answer "$http"
done

case_of 'stamps of a shard grow, whichever nodes are asked at the same time'
writers=()
for i in 1 2 3 4; do
    for j in {1..10}; do new -e "127.0.0.1:${cluster_ports[i]}" sensor:9 "of writer $i" "$j" | cut -f2 || break; done >"$tmp/stamps.$i" &
    writers+=($!)
done
wait "${writers[@]}"
for i in 1 2 3 4; do
    run 0 sort -n -u -c "$tmp/stamps.$i" # each is greater than the one before
done
run 0 sort -u "$tmp"/stamps.?
[ "$(wc -l <"$tmp/out")" = 40 ] || failed "40 assertions have 40 stamps: $out"

case_of 'a region is split only between shards'
# The key is 00 04 "nope", which is inside shard 4. The region must be split where this shard begins: at 00 04.
run 0 "$f" admin region.split namespace=facts 'key={"base64":"AARub3Bl"}'
run 0 "$f" region list -o json
says '"start_key": "2:\u0000\u0004"'
run 1 "$f" region find -n facts sensor:1 # a subject is no key
errs "by the two bytes"
for i in {1..9}; do run 0 new -e "$gateway" "many:$i" is "$i"; done

case_of 'every node returns the assertions of all shards'
run 0 "$f" -n facts assert query --predicate is --limit 0 -e "$gateway" -o json
[ "$(grep -c '"id"' "$tmp/out")" = 9 ] || [ "$(grep -o '"id"' "$tmp/out" | wc -l)" = 9 ] || failed "nine were asserted: $out"
"$f" assert verify "$tmp/out" >"$tmp/verdicts" || failed "what comes back is what was signed: $(cat "$tmp/verdicts")"
run 0 "$f" -n facts assert query sensor:1 -e "$gateway" -o raw
[ "$(wc -l <"$tmp/out")" = 2 ] || failed "two of sensor:1: $out"
run 1 "$f" -n facts assert get 01c2dbefc5c4462b896b99af8dfa88c3fd248f93ba7bd5d984a1bb322abf7290de -e "$gateway"
errs '1 of 1 assertions are not known here'
run 0 "$f" -n facts assert get "$(cut -f1 <<<"$first")" -e "$gateway"

case_of 'a shard function spreads one subject over several shards'
echo "return function(subject, predicate) return subject .. '\n' .. predicate end" >"$tmp/pairs.lua"
run 0 "$f" namespace create hot --mode assertion --buckets 8 --shard-by "$tmp/pairs.lua"
until_does "$f" -n hot assert new --key "$tmp/key" star p0 x -e "$gateway"
for i in {1..9}; do
    run 0 "$f" -n hot assert new --key "$tmp/key" star "p$i" x -o raw -e "127.0.0.1:${cluster_ports[i % 4 + 1]}"
    echo "$out" >>"$tmp/hot"
done
run 0 "$f" -n hot assert query star -o raw -e "$gateway"
[ "$(wc -l <"$tmp/out")" = 10 ] || failed "ten of one subject: $out"
[ "$(cut -f3 "$tmp/hot" | sort -u | wc -l)" -gt 2 ] || failed "they are in few shards: $(cat "$tmp/hot")"

case_of 'the indexes are rebuilt through any node, over all regions'
run 0 "$f" -n facts assert query sensor:9 -e "$gateway" -o json
before=$out
run 0 "$f" -n facts assert reindex -e "$gateway" -o raw
is 51 # 2 of sensor:1, 40 of sensor:9, and 9 others
run 0 "$f" -n facts assert query sensor:9 -e "$gateway" -o json
is "$before"
run 0 "$f" -n hot assert reindex -e "$gateway" -o raw
is 10
run 1 "$f" -n default assert reindex
errs 'the namespace is for keys and values'

case_of 'while a store hangs, a query returns the assertions of the other shards'
run 0 "$f" namespace create alone --mode assertion --buckets 2 --replicas 1
for i in {1..8}; do until_does "$f" -n alone assert new --key "$tmp/key" "alone:$i" is "$i"; done
run 0 "$f" admin region.split namespace=alone 'key={"base64":"AAE="}' -o raw # where shard 1 begins
read -r left _ right _ <<<"$out"
# store_of REGION: prints the store of a region with one replica (columns 3 and 8: id, stores)
store_of() { "$f" region list -o raw | awk -F'\t' -v id="$1" '$3 == id { print $8 }' | tr -d '[]'; }
# Succeeds if the regions `left` and `right` are on different stores. Sets `hanging` to the store of `left`, which the
# test will pause, and `serving` to that of `right`. If both are on one store and no move is running, moves `right`.
are_apart() {
    hanging=$(store_of "$left") serving=$(store_of "$right")
    [[ $hanging == [123] && $serving == [123] ]] || return
    [ "$hanging" = "$serving" ] || return 0
    "$f" region move "$right" "$serving" $((serving % 3 + 1))
    return 1
}
until_does are_apart
# again: until_does has run it in a subshell, where the variables were lost
are_apart || failed "regions $left and $right are not apart: $("$f" region list; grep -h "an operator of" "$tmp"/*.log | sort | tail)"
kill -STOP "${cluster_pids[hanging]}"
run 4 "$f" -n alone assert query --predicate is --timeout 3000 -o raw -e "127.0.0.1:${cluster_ports[serving]}"
errs '1 of 2 shards did not answer'
says alone:

case_of 'health probes are answered while many HTTP requests wait for the store'
http=$(sed -n 's/^ready.* http on 127\.0\.0\.1:\([0-9]*\).*/\1/p' "$tmp/$serving.ready")
[ -n "$http" ] || die 'the node does not say where it serves HTTP' # else curl could contact another server
run 0 curl --noproxy '*' -s -w '%{http_code}' "http://127.0.0.1:$http/assertions?namespace=alone&predicate=is"
says 'add partial=true' && says 503
run 0 curl --noproxy '*' -sf "http://127.0.0.1:$http/assertions?namespace=alone&predicate=is&partial=true"
says alone:
waiting=()
for _ in {1..170}; do
    exec {client}<>"/dev/tcp/127.0.0.1/$http" || break
    printf 'GET /assertions?namespace=alone&predicate=is HTTP/1.1\r\nHost: localhost\r\n\r\n' >&"$client"
    waiting+=("$client")
done
run 0 curl --noproxy '*' -s -m 5 "http://127.0.0.1:$http/healthz"
is ok
for client in "${waiting[@]}"; do exec {client}>&-; done
kill -CONT "${cluster_pids[hanging]}"

case_of 'assertions are accepted after the leader is killed'
leader=$(cluster_leader)
cluster_kill "$leader"
run 0 new -e "$gateway" sensor:2 temperature 5 --valid-from 0
run 0 new -e "$gateway" sensor:1 temperature 21
is "$(cut -f1-3 <<<"$first")	true"

case_of 'without a quorum no assertion is accepted; with it the stores catch up'
other=$((leader % 3 + 1)) last=$(((leader + 1) % 3 + 1))
cluster_kill "$other"
new -e "127.0.0.1:${cluster_ports[last]}" --timeout 1500 sensor:3 temperature 1 >/dev/null 2>&1 && failed 'a minority accepted an assertion'
cluster_start "$leader" || die 'the leader did not come back'
until_does new -e "127.0.0.1:${cluster_ports[last]}" sensor:3 temperature 2
cluster_start "$other" || die 'the follower did not come back'
cluster_kill "$last"
until_does "$f" assert query sensor:3 -n facts -e "127.0.0.1:${cluster_ports[other]}"
run 0 "$f" -n facts assert query sensor:1 -e "127.0.0.1:${cluster_ports[leader]}" -o raw
[ "$(wc -l <"$tmp/out")" = 2 ] || failed "two of sensor:1 after all that: $out"

finish
