#!/usr/bin/env bash
# The shards of a namespace for signed assertions, on real processes:
#
#   even load          10,000 subjects spread evenly over the shards, and the shards over the stores
#   a hot subject      10,000 assertions of one subject are accepted, while the other shards continue
#   a store joins      it gets its share of the replicas, and no other replicas move
#   a store is killed  a gateway finds the new leaders of its shards
#   a shard is lost    a shard without a quorum refuses requests, while the other shards continue
#
#   tests/modes/shards.sh [limited]      limited: also fails if the hot subject makes the other shards much slower
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
bench=$(dirname "$f")/assertion_bench
[ -x "$bench" ] || die "there is no $bench: run make build-all first"
shards=8 subjects=10000
quick="storage = { ballast_bytes = 0 }, policy = { interval_ms = 300, params = { pd = { cooldown_ms = 1000 } } },"

check() { # WHAT NUMBER OPERATOR NUMBER
    checks=$((checks + 1))
    test "$2" "$3" "$4" || failed "$1: $2 is not $3 $4"
}
key_of() { printf '{"base64":"%s"}' "$(printf "\\0\\x$1" | base64)"; } # SHARD: prints its start key
# holders VERB ARGUMENT...: runs an admin command that shows a region. Prints the store id of the region's leader, and
# then the store ids of all its replicas.
holders() { "$f" admin "$@" -o json | tr -d ' "\n' | grep -oE '(leader|store):[0-9]+' | cut -d: -f2 | paste -sd' '; }
all_holders() { # sets holders_of[SHARD] for each shard, and $system for region 1, to what holders() prints
    local i
    for ((i = 0; i < shards; i++)); do holders_of[i]=$(holders region.find namespace=facts "key=$(key_of "$i")"); done
    system=$(holders region.show id=1)
}
# Succeeds if every region has exactly three replicas. This shows that no move is still running: during a move the
# region has four replicas, although the policies may already propose nothing.
all_have_three() { "$f" region list -o raw | awk '!/\t\[[0-9]+,[0-9]+,[0-9]+\]\t/ { bad = 1 } END { exit bad || !NR }'; }
# until_calm [COMMAND...]: waits until three checks in a row find that the command succeeds, every region is healthy and
# has three replicas, and the policies propose nothing.
until_calm() {
    local end=$((SECONDS + 60)) calm=0
    checks=$((checks + 1))
    while [ $calm -lt 3 ]; do
        calm=$((calm + 1))
        "${@:-true}" >/dev/null 2>&1 && all_have_three && "$f" policy decisions --limit 1 2>/dev/null | grep -q ' nothing ' &&
            "$f" region check -o json 2>/dev/null | grep -q '"ok": true' || calm=0
        [ $SECONDS -lt $end ] || { failed 'the regions are still moving after a minute'; return; }
        sleep 0.1
    done
}
moves() { cat "$tmp"/*.log | grep -c 'a directive is done'; }
# new SUBJECT PREDICATE OBJECT [OPTION...]: signs an assertion, and submits it through the gateway.
new() { "$f" -n facts assert new --key "$tmp/key" -o raw -e "$gateway" "$@"; }

case_of 'even load'
cluster_run "$tmp" 4 "$quick"
stores=$FLOTILLA_ENDPOINT
cluster_gateway 9
gateway=127.0.0.1:${cluster_ports[9]}
run 0 "$f" assert keygen "$tmp/key"
run 0 "$f" namespace create facts --mode assertion --buckets $shards
for ((i = 1; i < shards; i++)); do until_does "$f" admin region.split namespace=facts "key=$(key_of $i)"; done
until_calm
until_does new first of all
run 0 "$bench" "$gateway" facts 1 100 $subjects
for i in 1 2 3 4; do
    "$f" admin metrics prefix=assertions_ingested_total -e "127.0.0.1:${cluster_ports[i]}" -o raw |
        sed -n "s/.*shard=\"\([0-9]*\)\"[^0-9]*\([0-9]*\).*/$i \1 \2/p"
done >"$tmp/ingested" # columns: store, shard, number of assertions
# If subjects spread evenly over 8 shards, chi-square is below 24.3 in 999 of 1,000 cases (7 degrees of freedom). The
# subjects are the same in every run of this test, and so is the result.
chi_square=$(awk -v shards=$shards -v all=$subjects '{ n[$2] += $3 }
    END { for (i = 0; i < shards; i++) sum += (n[i] - all / shards) ^ 2 / (all / shards); print int(sum) }' "$tmp/ingested")
check 'chi-square of the assertions per shard' "$chi_square" -lt 24
check 'the largest part that one store has taken, in %' \
    "$(awk '{ n[$1] += $3 } END { for (i in n) if (n[i] > most) most = n[i]; print int(most * 100 / '$subjects') }' "$tmp/ingested")" -le 50

case_of 'a hot subject'
p99() { sed -n 's/.*p99 \([0-9]*\)\..*/\1/p' "$1"; }
# beside NAME SUBJECTS BATCH: sends 10,000 assertions about SUBJECTS, BATCH per request. At the same time sends 1,000
# single assertions to shards that do not have the subject hot:1, and writes their latencies to $tmp/NAME.
beside() {
    "$bench" "$gateway" facts 16 "$3" 10000 "$2" >"$tmp/$1.load" &
    local load=$!
    "$bench" "$gateway" facts 4 1 1000 "without=$shards:hot:1" >"$tmp/$1" || failed 'the other shards do not continue'
    wait $load || failed 'not all assertions were accepted'
}
if [ "${1:-}" = limited ]; then
    # All processes share the cores of this machine, so any load slows the other shards down. The baseline for their
    # latency is therefore not an idle cluster, but the same load spread over many subjects.
    beside even "without=$shards:hot:1" 1
    beside hot only=hot:1 1
    echo "the others beside many subjects: $(cat "$tmp/even")"
    check 'p99 of the others in ms' "$(p99 "$tmp/hot")" -le $((2 * $(p99 "$tmp/even") + 2))
else
    beside hot only=hot:1 5
fi
echo "one subject: $(cat "$tmp/hot.load")"
echo "the others beside it: $(cat "$tmp/hot")"
run 0 "$f" -n facts assert query hot:1 --limit 0 -o raw
check 'assertions of one subject' "$(wc -l <"$tmp/out")" = 10000

case_of 'a store joins'
until_calm
before=$(moves)
replicas=$(($("$f" region list -o raw | wc -l) * 3))
FLOTILLA_ENDPOINT=$stores cluster_join "$tmp" 5 "$quick" && cluster_start 5 || die 'node 5 did not join'
joined() { "$f" store list -o raw | awk -v address="127.0.0.1:${cluster_ports[5]}" 'index($0, address) { print $1 }'; }
# Succeeds if the new store has a fifth of all replicas, or one less: the last move may not improve the balance.
has_share() {
    [ "$("$f" store show "$(joined)" -o json | sed -n 's/.*"regions": *\([0-9]*\).*/\1/p')" -ge $((replicas / 5 - 1)) ]
}
until_calm has_share
check 'moved replicas' $(($(moves) - before)) -le $(((replicas + 4) / 5))

case_of 'a store is killed, and then a second one'
declare -A node_of=([1]=1 [2]=2 [3]=3 [4]=4 ["$(joined)"]=5) # store id -> node number
holders_of=() system=''
all_holders
# are_majority STORE STORE LEADER HOLDER...: succeeds if both STOREs are among the three HOLDERs of a region.
are_majority() {
    local a=$1 b=$2
    shift 3
    [[ " $* " == *" $a "* && " $* " == *" $b "* ]]
}
# Chooses the two stores to kill: $first, which leads the shard $led, and $second. Without them the shards in `lost`
# have no quorum. The shards in `kept` and region 1 still have one.
choose() {
    local a b i
    for a in "${!node_of[@]}"; do
        for b in "${!node_of[@]}"; do
            [ "$a" != "$b" ] && ! are_majority "$a" "$b" $system || continue
            lost=() kept=() led=''
            for ((i = 0; i < shards; i++)); do
                if are_majority "$a" "$b" ${holders_of[i]}; then lost+=("$i"); else kept+=("$i"); fi
                [ "${holders_of[i]%% *}" != "$a" ] || led=$i
            done
            first=$a second=$b
            [ -z "$led" ] || [ ${#lost[@]} -eq 0 ] || [ ${#kept[@]} -eq 0 ] || return 0
        done
    done
    die "void: no two stores have the quorum of some shards only: ${holders_of[*]}"
}
choose
subject_of=() # a subject for each shard; column 3 of the output of new() is the shard
for ((i = 0; i < 200 && ${#subject_of[@]} < shards; i++)); do subject_of[$(new "s:$i" is "$i" | cut -f3)]=s:$i; done
check 'shards with a subject' ${#subject_of[@]} = $shards
cluster_kill "${node_of[$first]}"
run 0 new "${subject_of[led]}" is 'accepted by another leader'
cluster_kill "${node_of[$second]}"
for i in "${kept[@]}"; do run 0 new "${subject_of[i]}" is 'not disturbed'; done
# Shards without a quorum must fail. The exit code is 5 instead of 4 if the shard still had a leader, which took the
# assertion but could not commit it.
for i in "${lost[@]}"; do run '4|5' new "${subject_of[i]}" is lost --timeout 1000; done
run 4 "$f" -n facts assert query --predicate is --timeout 3000 -e "$gateway"
errs "${#lost[@]} of $shards shards did not answer"

case_of 'both are back'
for i in $first $second; do cluster_start "${node_of[$i]}" || die "store $i did not come back"; done
for i in "${lost[@]}"; do run 0 new "${subject_of[i]}" is back; done
run 0 "$f" -n facts assert query --predicate is --limit 0 -o raw -e "$gateway"

finish
