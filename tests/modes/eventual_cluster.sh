#!/usr/bin/env bash
# An eventual namespace in a cluster of real processes. Two of three nodes are killed. The third one accepts writes,
# and still has them after kill -9. When the other two run again, all nodes get these writes.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

at() { # NODE COMMAND...: runs `flotilla kv COMMAND` at one node, in the eventual namespace
    local node=$1
    shift
    "$f" -n carts kv "$@" -e "127.0.0.1:${cluster_ports[node]}"
}
has() { [ "$(at "$1" get "$2" 2>/dev/null)" = "$3" ]; } # NODE KEY VALUE: true if the node returns this value

case_of 'an eventual namespace'
cluster_run "$tmp" 3 "policy = { interval_ms = 500 }, storage = { ballast_bytes = 0, segment_bytes = '8MiB' },"
cluster_gateway 4
until_does "$f" namespace create carts --mode eventual
for i in 1 2 3; do until_does at $i put "from-$i" "$i"; done
for i in 1 2 3 4; do until_does has $i from-1 1; done # so the gateway knows the namespace
run 3 at 1 cas k --expect 0 v
errs 'is eventual'
stamp=$(at 1 put from-1 1 --stamp)
run 3 at 2 get from-1 --at-least "$stamp"
errs 'all writes up to a stamp'
run 3 at 4 scan --at-least "$stamp"
errs 'all writes up to a stamp'

case_of 'a merge function is checked before its namespace is created'
echo 'return function(a, b) return #a >= #b and a or b end' >"$tmp/longest.lua"
run 1 "$f" namespace create sets --mode eventual --merge "$tmp/longest.lua"
errs 'is not commutative'
errs 'merge(b, a) = "'
# `flotilla restore` passes restoring=true. Then even this merge function is accepted, so that a restore does not fail.
run 0 "$f" admin namespace.create name=old-sets mode=eventual merge="$(cat "$tmp/longest.lua")" restoring=true
run 2 "$f" namespace create sets --mode eventual --merge unions
errs 'counts, max, min, union'
run 0 "$f" namespace create sets --mode eventual --merge union
sets() { # NODE COMMAND...: in the namespace "sets", whose merge function is union
    local node=$1
    shift
    "$f" -n sets kv "$@" -e "127.0.0.1:${cluster_ports[node]}"
}
holds() { [ "$(sets "$1" get "$2" 2>/dev/null)" = "$3" ]; } # NODE KEY VALUE: as has(), in "sets"
until_does sets 3 put k b,a
for i in 1 2 3; do until_does holds $i k a,b; done

case_of 'a load and a dump use the node that they are given, also if it is not the leader'
accepted() { # NODE: prints how many writes the node has accepted since its start
    "$f" admin metrics prefix=flotilla_eventual_accepted_total -e "127.0.0.1:${cluster_ports[$1]}" -o json |
        sed -n 's/.*"value": *\([0-9]*\).*/\1/p'
}
scans() { # NODE: prints the node's counters of scan requests
    "$f" admin metrics prefix=flotilla_requests_total -e "127.0.0.1:${cluster_ports[$1]}" | grep RawScan
}
printf '{"key_text":"own/%04d","value_text":"v"}\n' {1..3000} >"$tmp/own.jsonl"
for i in 1 2 3; do
    before=$(accepted $i)
    run 0 at $i load "$tmp/own.jsonl"
    run 0 accepted $i
    is $((before + 3000))
    # the scan counters of the two other nodes: a dump at node $i must not change them
    others() { scans $((i % 3 + 1)) && scans $(((i + 1) % 3 + 1)); }
    run 0 others
    before=$out
    run 0 at $i dump --from own/ --to own0
    run 0 others
    is "$before"
done

case_of 'a load goes on when its node is killed'
rows() { # prints rows until the node has been killed, and then 5,000 more; writes the total to $tmp/rows
    local i end=400000
    for ((i = 0; i < end; i++)); do
        printf '{"key_text":"load/%06d","value_text":"%d"}\n' $i $i
        [ $end -lt 400000 ] || [ ! -e "$tmp/killed" ] || end=$((i + 5000))
    done
    echo $i >"$tmp/rows"
}
before=$(accepted 3)
rows | at 3 load - 2>"$tmp/load.err" &
loader=$!
until_does at 1 get load/000500
[ "$(accepted 3)" -gt "$before" ] || failed 'the load does not use node 3'
cluster_kill 3
kill -0 $loader 2>/dev/null || failed 'the load had ended before the node was killed'
touch "$tmp/killed"
cluster_start 3 || die 'node 3 did not come back'
wait $loader || failed "the load ended: $(cat "$tmp/load.err")"
rows_of() { at "$1" dump --from load/ --to load0 | wc -l; } # NODE
has_all() { [ "$(rows_of "$1")" = "$(cat "$tmp/rows")" ]; }
for i in 1 2 3; do until_does has_all $i; done
at 1 dump --from load/ --to load0 >"$tmp/dump.jsonl"
run 0 "$f" -n sets kv load "$tmp/dump.jsonl"
run 0 "$f" -n sets kv load "$tmp/dump.jsonl"
same_dump() { [ "$(sets 2 dump --from load/ --to load0 | cksum)" = "$(cksum <"$tmp/dump.jsonl")" ]; }
until_does same_dump
run 3 "$f" -n sets kv load --cas "$tmp/dump.jsonl"
errs 'is eventual'

cat >"$tmp/slow.lua" <<'LUA'
return function(a, b) -- takes long if one of the values is 'slow'
  if (a .. b):find 'slow' and a ~= b then
    for i = 1, 2000000 do local _ = i end
  end
  return a > b and a or b
end
LUA
run 0 "$f" namespace create slow --mode eventual --merge "$tmp/slow.lua"
slow() { # NODE COMMAND...: in the namespace "slow", whose merge function takes long
    local node=$1
    shift
    "$f" -n slow kv "$@" -e "127.0.0.1:${cluster_ports[node]}"
}
slow_rows() { for ((i = 0; i < 700; i++)); do printf '{"key_text":"%03d","value_text":"%s"}\n' $i "$1"; done; } # VALUE
until_does slow 3 put 000 a
slow_rows a | slow 3 load - 2>/dev/null || failed 'the load'
# merged ROWS: true if node 1 has the value "slow" (c2xvdw== in base64) in at least so many rows
merged() { [ "$(slow 1 dump | grep -c '"value":"c2xvdw=="')" -ge "$1" ]; }

case_of 'the last node accepts writes, and shows them'
cluster_kill 1
cluster_kill 2
slow_rows slow | slow 3 load - --timeout 240000 || failed 'the load without a quorum'
run 0 slow 3 dump --timeout 2000 # each page must arrive within 2 s, although the merge function is slow
[ "$(grep -c '"value":"c2xvdw=="' <<<"$out")" = 700 ] || failed 'rows are missing'
run 0 at 3 put alone yes
run 0 at 3 put from-1 changed
run 0 at 3 delete from-2
has 3 alone yes || failed 'its own write'
has 3 from-1 changed || failed 'its own change'
run 1 at 3 get from-2
run 0 at 3 scan --keys-only
says 'alone'
run 0 sets 3 put k c
holds 3 k a,b,c || failed 'the values are not merged'

case_of 'a gateway finds the last node'
until_does at 4 put through gateway
has 3 through gateway || failed 'the write is on another node'
has 4 alone yes || failed 'the gateway does not ask the last node'
# The command is repeated, because a request that is under way at the deadline gets another error.
until_says 'are most stores of the cluster running' \
    sh -c '"$0" -n unknown kv get k --timeout 1500 -e "$1" 2>&1' "$f" "127.0.0.1:${cluster_ports[4]}"

case_of 'it has them after kill -9, still without a quorum'
cluster_kill 3
cluster_start 3 || die 'the last node did not come back'
has 3 alone yes || failed 'the write is lost'
run 0 sets 3 get k
says c
run 1 at 3 get from-2

case_of 'the others get them when they are back'
cluster_start 1 || die 'node 1 did not come back'
cluster_start 2 || die 'node 2 did not come back'
for i in 1 2; do
    until_does has $i alone yes
    until_does has $i from-1 changed
    until_does holds $i k a,b,c
    run 1 at $i get from-2
done
# The merge function is too slow for all 700 values in one request between stores. Later requests must merge the rest.
for rows in {100..700..100}; do until_does merged "$rows"; done

finish
