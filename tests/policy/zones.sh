#!/usr/bin/env bash
# Tests the shipped policies on five machines in three zones.
#
#   a machine joins        it gets its share of replicas, and regions move no more than necessary
#   a hot prefix           its region is split for its load, and again when it grows; several machines lead the parts
#   a machine is lost      its replicas are replaced in the same zone; the decisions show the reason
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

# The shipped parameters, with shorter times and smaller sizes. The cooldown is short so that the test sees needless
# moves: a long one would delay them until after the checks. No store counts as slow: other tests share the disk.
quick="storage = { ballast_bytes = 0, segment_bytes = '8MiB' }, policy = { interval_ms = 300, params = {
  pd = { cooldown_ms = 1000 }, slow = { sync_ms = 60000 }, placement = { max_down_ms = 5000, weigh_bytes = 1048576 },
  split = { max_bytes = 1048576, min_bytes = 16384, max_ops = 150, settle_ms = 1000 } } },"
machine_zones=('' a a b b c c) # by node number
declare -A zone_of=([1]=a [2]=a [3]=b [4]=b [5]=c) # by store id
# in_zone N: adds the label with its zone to the config of node N.
in_zone() { sed -i "s/cluster = {/cluster = { labels = 'zone=${machine_zones[$1]}',/" "$tmp/$1.lua"; }

# Prints a line for each region: id, leader, its stores with a comma after each, the start key.
regions() {
    "$f" region list -o raw 2>/dev/null | awk -F'\t' '{ gsub(/[^0-9,]/, "", $8); print $3, $5, $8 ",", $7 }'
}
# is_spread [STORE]: succeeds if every region has three replicas in three zones, and none on STORE.
is_spread() {
    local stores store seen count=0
    while read -r _ _ stores _; do
        seen=
        for store in ${stores//,/ }; do
            [ "$store" != "${1:-}" ] || return 1
            seen+=${zone_of[$store]:-?}
        done
        case $(fold -w1 <<<"$seen" | sort | tr -d '\n') in abc) ;; *) return 1 ;; esac
        count=$((count + 1))
    done < <(regions)
    [ $count -gt 0 ]
}
# Succeeds if the size of every region has been measured. After a split the size is only an estimate, and policies do
# not split the region again until it is measured.
is_measured() {
    "$f" console --eval "(function()
        for _, r in ipairs(admin.region.list { limit = 10000 }) do assert(admin.region.show { id = r.id }.measured) end
    end)()" >/dev/null 2>&1
}
# is_calm [STORE]: checks that all regions are measured, healthy and spread over the zones (see is_spread), and that the
# policies propose nothing. Succeeds once five such checks in a row have passed.
is_calm() {
    if is_measured && "$f" policy decisions --limit 1 2>/dev/null | grep -q ' nothing ' && is_spread "${1:-}" &&
        "$f" region check -o json 2>/dev/null | grep -q '"ok": true'; then
        calm=$((calm + 1))
    else
        calm=0
    fi
    [ $calm -ge 5 ]
}
# until_true TEXT COMMAND...: repeats the command until it succeeds, for a minute at most.
until_true() {
    local end=$((SECONDS + 60)) what=$1
    shift
    calm=0
    checks=$((checks + 1))
    until "$@"; do
        if [ $SECONDS -ge $end ]; then
            failed "after a minute still not: $what"
            "$f" region check
            "$f" policy decisions --limit 10
            return 1
        fi
        sleep 0.2
    done
}
check() { # WHAT NUMBER OPERATOR NUMBER
    checks=$((checks + 1))
    test "$2" "$3" "$4" || failed "$1: $2 is not $3 $4"
}
rows() { # PREFIX COUNT BYTES TIMES: prints COUNT rows for `kv load` TIMES times, each with a value of BYTES bytes
    awk -v p="$1" -v n="$2" -v size="$3" -v times="$4" 'BEGIN { v = sprintf("%" size "s", ""); gsub(/ /, "v", v)
        while (times--) for (i = 0; i < n; i++) printf "{\"key_text\":\"%s%06d\",\"value_text\":\"%s\"}\n", p, i, v }'
}
# mark: remembers how many moves the logs have so far. moved: prints the id of the region of each move since then.
mark() { marked=$(cat "$tmp"/*.log | grep -c 'a directive is done'); }
moved() { cat "$tmp"/*.log | grep 'a directive is done' | sort | tail -n +$((marked + 1)) | sed 's/.* region=\([0-9]*\).*/\1/'; }
# parts PREFIX FIELD: looks at the regions whose start key has the prefix. Prints how many there are (FIELD 1), or how
# many stores lead them (FIELD 2).
parts() { regions | awk -v p="1:$1" -v field="$2" 'index($4, p) == 1 { print $field }' | sort -u | wc -l; }
has_parts() { [ "$(parts hot/ 1)" -ge "$1" ]; }

case_of 'five machines in three zones'
cluster_new "$tmp" 5 "$quick" || die 'init failed'
for i in 1 2 3 4 5; do in_zone $i && cluster_start $i || die "node $i did not start"; done
cluster_leader >/dev/null || die 'there is no leader'
rows a/ 10000 1000 1 >"$tmp/rows"
run 0 "$f" kv load "$tmp/rows"
is_split() { [ "$(regions | wc -l)" -gt 1 ] && is_calm; } # it is also calm until the new size is reported
until_true 'the data is split and distributed over the zones' is_split
all=$(regions | wc -l)
check 'regions' "$all" -ge 8

case_of 'a machine joins'
mark
cluster_join "$tmp" 6 "$quick" && in_zone 6 && cluster_start 6 || die 'node 6 did not join'
new=''
is_known() {
    new=$("$f" store list 2>/dev/null | awk -v address="127.0.0.1:${cluster_ports[6]}" '$2 == address { print $1 }')
    [ -n "$new" ]
}
until_true 'the cluster lists it' is_known
zone_of[${new:-none}]=c
has_share() { [ "$(regions | grep -c "[ ,]$new,")" -ge $((all / 3)) ] && is_calm; }
until_true 'it has its share of replicas' has_share
check 'moves' "$(moved | wc -l)" -le $((all * 3 / 4))
check 'regions that moved twice' "$(moved | sort | uniq -d | wc -l)" -le 1

case_of 'a hot prefix that grows'
until_true 'it has a region of its own' "$f" region split hot/ >"$tmp/out" 2>&1
# Until it is measured, it has half the size of its parent. With the writes below, that could pass for too large.
until_true 'its size is known' is_measured
rows hot/ 2000 1 6 >"$tmp/rows"
# The load goes on: if the region gets another leader meanwhile, that one has not seen the earlier writes.
is_split_under_load() {
    run 0 "$f" kv load "$tmp/rows"
    sleep 2
    has_parts 2
}
until_true 'it is split because of its load' is_split_under_load
# Either limit of load may be reached first: max_ops, or what another store could take.
grep -h 'msg=proposal by=policies kind=split .*hot/' "$tmp"/*.log >"$tmp/splits"
grep -qE 'over max_ops|too busy for another store' "$tmp/splits" || failed "it was not split for its load: $(cat "$tmp/splits")"
# The prefix gets more regions than two stores may lead once the leaders are even.
rows hot/ 14000 1000 1 >"$tmp/rows"
run 0 "$f" kv load "$tmp/rows"
until_true 'it is split because of its size' has_parts 14
until_true 'all regions are healthy' is_calm
check 'stores that lead a part of it' "$(parts hot/ 2)" -ge 3
before=$("$f" kv dump | sha256sum)

case_of 'a machine is lost'
cluster_kill 2
until_true 'all regions are healthy without it' is_calm 2
run 0 "$f" policy decisions --limit 64
says '2 of 3 replicas: store 2 is '
says 'done after'
check 'digest' "$("$f" kv dump | sha256sum)" = "$before"
finish
