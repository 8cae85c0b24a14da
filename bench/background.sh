#!/usr/bin/env bash
# Measures the p99 of requests during background work, against the calm p99 of the same run. Three nodes.
#
#   REPS=5 EXPIRING=100000 bench/background.sh [move|expiry|backup]...
#
#   move     puts to a million keys at a quarter and at half of the peak rate (or of PEAK), during flushes, three
#            splits and a move. Unless REPS says otherwise, it runs twice at each rate
#   expiry   1,000 requests a second, while EXPIRING other keys of their namespace expire together
#   backup   1,000 requests a second to a million keys, while one backup after the other runs
#
# Latency counts from the planned start of a request. Each run prints a row, and each part the medians. `seconds` is
# what the background work took. FLOTILLA names another program for the nodes, such as that of a release.
#
# `move` also prints what explains a tail, for the time before the splits, during them, and during the move:
#
#   idle, stolen   shares of all cores; `least` is that of the busiest quarter of a second
#   loop waits     share of the time in which a loop thread was ready but had no core, on the worst node
#   sync           of the logs: the mean, and the worst mean of a node in a second; nodes publish their metrics that often
#   slowdown       of the governors, from 1 to 8: the mean of the nodes that did background work
#   paced          cores that this work has used
#
# The nodes lack CPU if no core is idle and the loops wait although the slowdown is high. The governor fails if the
# slowdown stays low then. Long syncs beside idle cores are the disk.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=usage.sh
. bench/usage.sh
need_program
bin=${BENCH_BIN:-build/release/bin} keys=1000000 writer=''
[[ -x $bin/loadgen && ($* = move || -x $bin/expiry_bench) ]] || die "$bin lacks the benchmarks: run make build-all first"
[ $# -gt 0 ] || set -- move expiry backup
for part; do [[ $part =~ ^(move|expiry|backup)$ ]] || die "unknown part \"$part\" (move, expiry, backup)"; done
tmp=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
dir=$tmp/cluster
# Only the benchmark splits regions, and no replica moves to even out their numbers.
fixed='policy = { params = { split = { max_ops = 1e9, max_bytes = 1e12, min_bytes = 1e11 }, balance = { moves_max = 0 } } },'

end_cluster() {
    [ -z "$writer" ] || kill "$writer" 2>/dev/null
    cluster_kill_all
    rm -rf "$dir"
    cluster_ports=() cluster_pids=() writer=''
}
trap 'end_cluster; rm -rf "$tmp"' EXIT
trap 'exit 130' INT TERM

new_cluster() {
    end_cluster
    cluster_run "$dir" 3 "storage = { ballast_bytes = 0 }, ${1:-}"
}

# load OPTION...: prints operations a second; p50, p99 and p99.9 in ms.
load() { "$bin/loadgen" --keys $keys --callers 256 --connections 4 --warm 0 --brief "$@" || die "requests have failed: loadgen $*"; }
fill() { load --op get --seconds 0.1 >/dev/null; } # loadgen writes all keys before it reads
median() { sort -gk"$1" | awk '{ runs[NR] = $0 } END { print runs[int(NR / 2) + 1]; exit NR == 0 }'; }

print_row() { printf '%-16s %8s %9s %9s %8s %8s %7s %8s %8s\n' "$@"; }

# report CALM DURING SECONDS [SECONDS]: prints the row of a run, from two results of load.
report() {
    # shellcheck disable=SC2046 # several words
    print_row "$part" $(awk '{ printf "%d %.2f %.2f %.2f %.2f %.1f", $6, $2, $3, $7, $8, $8 / $3 }' <<<"$1 $2") "$3" "${4:--}" |
        tee -a "$tmp/$part"
}

# calm_load OPTION...: makes short runs. Of those in which no node has flushed or compacted, prints the one with the median p99.
calm_load() {
    local i found=0 before figures
    for ((i = 0; i < 40 && found < 5; i++)); do
        before=$(table_files "$dir")
        figures=$(load "$@" --seconds 0.25 --warm 0.05) || exit 1
        [ "$(table_files "$dir")" != "$before" ] || { echo "$figures" && ((++found)); }
    done | median 3 || die 'no run was calm'
}

# Splits the keys into four regions, and moves a replica of the last one to store 4. Prints the seconds of the move, and
# of the three splits. A region refuses a change while another one is under way, such as a transfer of its leader.
change_regions() {
    local quarter began splits=0 key region tries
    sleep 1
    echo splits >>"$tmp/phases"
    for quarter in 1 2 3; do
        began=$EPOCHREALTIME key=$(printf k%015d $((keys * quarter / 4)))
        retry "$flotilla" region split "$key"
        splits+=" $(seconds_since "$began")"
        sleep 0.7
    done
    region=$("$flotilla" region find "$key" | grep -m1 '^id ' | tr -dc 0-9)
    echo move >>"$tmp/phases"
    began=$EPOCHREALTIME
    retry "$flotilla" region move "$region" 3 "$("$flotilla" store list -o raw | cut -f1 | sort -n | tail -1)"
    for ((tries = 0; ; tries++)); do
        ! grep -q 'a directive is done' "$dir"/*.log || break
        ((tries < 240)) || die 'the move did not end'
        sleep 0.25
    done
    echo end >>"$tmp/phases"
    echo "$(seconds_since "$began") $(awk '{ print $2 + $3 + $4 }' <<<"$splits")"
}

run_move() {
    local calm during changes moved splits rate i nodes=()
    new_cluster "$fixed"
    fill
    [ -n "${PEAK:-}" ] || PEAK=$(load --op put --seconds 8) || exit 1 # long enough to include compactions
    rate=$((${PEAK%% *} * ${part//[^0-9]/} / 100))
    { cluster_join "$dir" 4 "storage = { ballast_bytes = 0 }, $fixed" && cluster_start 4; } || die 'node 4 did not join'
    wait_until_idle 1
    calm=$(calm_load --op put --rate "$rate") || exit 1
    echo before >"$tmp/phases"
    for i in 1 2 3 4; do nodes+=("${cluster_pids[i]}=$(sed -n 's/.*http on //p' "$dir/$i.ready")"); done
    exec 3< <(exec python3 bench/programs/pressure.py "$tmp/phases" "${nodes[@]}")
    writer=$!
    read -r -u 3 _ || die 'the nodes cannot be sampled'
    change_regions >"$tmp/changes" &
    changes=$!
    during=$(load --op put --rate "$rate" --seconds "${SECONDS_EACH:-12}") || exit 1
    [ -s "$tmp/changes" ] || echo 'bench: the move did not end during the load: raise SECONDS_EACH' >&2
    wait $changes || die 'the regions were not changed'
    read -r moved splits <"$tmp/changes"
    report "$calm" "$during" "$moved" "$splits"
    cat <&3
    writer=''
}

# Reports the worst window of 3 s. The first namespace that is created has the id 2.
run_expiry() {
    local mix=(--namespace 2 --op mix --keys 10000 --callers 64 --rate 1000 --seconds 3) calm during gone
    new_cluster
    "$flotilla" namespace create app --mode txn >/dev/null || die 'the namespace was not created'
    calm=$(load "${mix[@]}") || exit 1
    exec 3< <(exec "$bin/expiry_bench" "$FLOTILLA_ENDPOINT" app "${EXPIRING:-100000}")
    writer=$!
    read -r -u 3 _ || die 'the keys were not written'
    during=$(until read -r -u 3 -t 0; do load "${mix[@]}" --no-fill; done | sort -gk3 | tail -1) || exit 1
    read -r -u 3 _ _ _ _ gone _ || die 'the keys are not gone'
    writer=''
    report "$calm" "$during" "$gone"
}

run_backup() {
    local mix=(--op mix --no-fill --callers 64 --rate 1000 --seconds 3) calm during backups began
    ((rep > 0)) || { new_cluster "$fixed" && fill && wait_until_idle 1; }
    calm=$(load "${mix[@]}") || exit 1
    rm -f "$tmp/stop"
    while [ ! -e "$tmp/stop" ]; do
        began=$EPOCHREALTIME
        "$flotilla" backup create "$dir/all" 2>"$tmp/said" || die "$(cat "$tmp/said")"
        seconds_since "$began"
    done >"$tmp/backups" &
    backups=$!
    during=$(load "${mix[@]}")
    touch "$tmp/stop"
    { wait $backups && [ -n "$during" ]; } || exit 1
    report "$calm" "$during" "$(head -1 "$tmp/backups")"
}

print_row '' ops/s 'calm p50' 'calm p99' p50 p99 ratio seconds splits
parts=$*
for part in ${parts//move/move-25% move-50%}; do
    [[ $part = move* ]] && reps=2 || reps=5
    for ((rep = 0; rep < ${REPS:-$reps}; rep++)); do "run_${part%-*}"; done
    # shellcheck disable=SC2046 # several words
    print_row "$part, median" $(for i in {2..9}; do awk -v i="$i" '{ print $i }' "$tmp/$part" | median 1; done)
done
