#!/usr/bin/env bash
# Measures tables on three nodes, and compares the results with their goals. bench/README.md has the method.
#
#   bench/tables.sh [insert|lookup|build]...      default: all; build takes five minutes on two cores, the others one
#
# REPS (3) runs of SECONDS_EACH (1.5) for each figure. THOUSANDS (1000): the rows of the part build.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
need_program
bin=$(dirname "$flotilla")
[ -x "$bin/callgen" ] || die "$bin lacks the benchmarks: run make build-all first"
[ $# -gt 0 ] || set -- insert lookup build
for part; do [[ $part =~ ^(insert|lookup|build)$ ]] || die "unknown part \"$part\" (insert, lookup, build)"; done
reps=${REPS:-3} each=${SECONDS_EACH:-1.5} thousands=${THOUSANDS:-1000}
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
trap 'cluster_kill_all; jobs -rp | xargs -r kill 2>/dev/null; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM

# The policies do not run, so regions and their leaders stay where a part has put them.
start_with_app() {
    cluster_kill_all
    rm -rf "$dir/cluster" "$dir/app"
    cluster_run "$dir/cluster" 3 'policy = { interval_ms = 0 }, storage = { ballast_bytes = 0 },'
    cp -r bench/table_app "$dir/app"
    sed -i "s/random(1000000)/random(${thousands}000)/" "$dir/app/procedures/table_write.lua"
    retry "$flotilla" app push "$dir/app" -n app
    retry lead 1 "(0)"
}

region_field() { "$flotilla" region find -n app --parts "$1" -o json | jq -r ".$2"; }

# lead STORE KEY: succeeds if that store leads the key's region, and else asks for that.
lead() {
    [ "$(region_field "$2" leader)" = "$1" ] && return
    "$flotilla" region transfer-leader "$(region_field "$2" id)" "$1"
    return 1
}

# split_for STORE PARTS: the key of these parts begins a region, which that store leads.
split_for() {
    retry "$flotilla" region split -n app --parts "($2)"
    retry lead "$1" "($2)"
}

# callgen CALLERS PROCEDURE [OPTION]...: prints calls a second; p50, p99 and p99.9 in ms; µs of CPU time for a call.
callgen() {
    "$bin/callgen" --namespace app --callers "$1" --connections $(($1 < 4 ? $1 : 4)) --seconds "$each" --warm 0.3 "${@:3}" \
        "$2" "$FLOTILLA_ENDPOINT" || die "calls of $2 have failed"
}
cpu_us() { callgen "$@" --pid "$(IFS=,; echo "${cluster_pids[*]}")" | cut -d' ' -f5; }
median() { sort -g "$1" | awk '{ runs[NR] = $0 } END { print runs[int(NR / 2) + 1] }'; }

# report WHAT FIGURE BASE GOAL
report() {
    [[ -n $2 && -n $3 ]] || die "there is no figure for $1"
    awk -v what="$1" -v a="$2" -v b="$3" -v goal="$4" \
        'BEGIN { printf "%-52s %9s / %-9s = %5.2f   goal %s: %s\n", what, a, b, a / b, goal, (a / b <= goal ? "met" : "MISSED") }'
}

compare_inserts() {
    local rep procedure
    rm -f "$dir"/table_*
    for ((rep = 0; rep < reps; rep++)); do
        for procedure in table_insert table_by_hand; do cpu_us 64 $procedure >>"$dir/$procedure"; done
    done
    report "insert in $1, µs of CPU: table / by hand" "$(median "$dir/table_insert")" "$(median "$dir/table_by_hand")" 1.5
}

insert_part() {
    compare_inserts 'one region'
    split_for 1 "'users'"
    split_for 2 "'users.by_city'"
    split_for 3 "'users.by_email'"
    compare_inserts 'four regions'
}

measure_lookups() {
    local rep callers
    for callers in 1 8; do
        for ((rep = 0; rep < reps; rep++)); do cpu_us $callers table_lookup; done >"$dir/$1$callers"
    done
}

lookup_part() {
    local callers
    callgen 1 table_users --count 100 >/dev/null
    measure_lookups whole
    split_for 2 "'users'"
    split_for 3 "'users.by_city'"
    measure_lookups split
    for callers in 1 8; do
        report "lookup by $callers at a time, µs of CPU: split / one region" "$(median "$dir/split$callers")" "$(median "$dir/whole$callers")" 4
    done
}

index_field() { "$flotilla" app status -n app -o json 2>/dev/null | jq -r ".indexes[] | select(.index == \"orders.by_customer\") | .$1"; }

build_part() {
    local calm began writers is_killed='' done_keys
    callgen 4 table_orders --count "$thousands" >/dev/null
    split_for 2 "'orders', 1"
    split_for 3 "'orders', $((thousands * 500))"
    split_for 1 "'orders.by_customer'"
    calm=$(callgen 8 table_write --warm 2 --seconds 5 | cut -d' ' -f3)
    touch "$dir/building"
    callgen 8 table_write --warm 0 --seconds 0.1 --while "$dir/building" >"$dir/during" &
    writers=$! began=$SECONDS
    sed -i 's/-- by_customer/by_customer/' "$dir/app/tables.lua"
    "$flotilla" app push "$dir/app" -n app >/dev/null 2>"$dir/error" || die "the push has failed: $(cat "$dir/error")"
    until [ "$(index_field stage)" = ready ]; do
        ((SECONDS - began < 900)) || die 'the index is not ready after 15 minutes'
        done_keys=$([ -n "$is_killed" ] || index_field keys_done)
        if [[ $done_keys =~ ^[0-9]+$ ]] && ((done_keys > thousands * 250)); then
            cluster_kill 3
            is_killed=yes
        fi
        sleep 0.5
    done
    rm "$dir/building"
    wait $writers || die 'the writers have failed'
    echo "the build of ${thousands},000 rows took $((SECONDS - began)) s; a leader was killed: ${is_killed:-no}"
    report 'p99 of writers, ms: during the build / calm' "$(cut -d' ' -f3 "$dir/during")" "$calm" 5
    echo "p99 of writers after the build, who now write an entry in another region: $(callgen 8 table_write --seconds 5 | cut -d' ' -f3) ms"
    "$flotilla" app indexes orders -n app || die 'the index does not agree with its rows'
}

for part; do
    start_with_app
    "${part}_part"
done
