#!/usr/bin/env bash
# Measures what an operator does with three large stores: first with the last release, then with this version.
#
#   MB=4000 VALUE=1000 bench/large.sh [RELEASED_PROGRAM]
#
# Each store has MB megabytes of values that do not compress. The disk needs ten times as much. Without
# RELEASED_PROGRAM it builds the release, once. SIDES=now leaves the release out.
#
#   load      writes the keys in order
#   restart   of all stores, until the regions have their sizes
#   replace   kills and removes a store, until a new one has all replicas
#   back up   into a file
#   restore   into a second namespace
#   drop      of that namespace, until nine tenths of its space are free; meanwhile a writer puts 100 keys a second
#
# CPU time and written bytes are for each GB and process. They include the splits and compactions that follow a step;
# its seconds do not. Neither these nor the free space are awaited for more than PATIENCE seconds: ">" marks that.
# The last lines compare the CPU time of all stores together for a copy and for a backup with that of the release.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=usage.sh
. bench/usage.sh
need_program
current=$flotilla released=${1:-} loadgen=$(dirname "$flotilla")/loadgen
[ -x "$loadgen" ] || die "there is no $loadgen: run make build-all first"
[[ -n $released || ${SIDES:-} = now ]] || build_released "$(last_release)"
mb=${MB:-4000} value=${VALUE:-1000} patience=${PATIENCE:-70} config='storage = { ballast_bytes = 0 },' client=''
keys=$((mb * 1000000 / (value + 16)))
tmp=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
dir=$tmp/cluster
trap '[ -z "$client" ] || kill "$client"; cluster_kill_all; rm -rf "$tmp"' EXIT
trap 'exit 130' INT TERM
(($(df --output=avail -BMB "$tmp" | tr -dc 0-9) > 10 * mb)) || die "$tmp needs $((10 * mb)) MB of free space"
declare -A before

# usage PID: prints its CPU ticks, the bytes that it has written to disks, and its peak memory in KiB.
usage() {
    awk 'NR == 1 { ticks = $14 + $15 } /^write_bytes/ { bytes = $2 } /^VmHWM/ { print ticks, bytes, $2 }' \
        "/proc/$1/"{stat,io,status} 2>/dev/null | grep .
}

regions() { "$flotilla" region list -o raw 2>/dev/null | awk -F'\t' "$@"; }
# shellcheck disable=SC2016 # programs of awk
{
    are_split() { regions '$1 > 2 ^ 27 { large = 1 } END { exit large || !NR }'; }
    have_sizes() { regions -v mb="$mb" '{ sum += $1 } END { exit sum < 0.9e6 * mb }'; }
    are_repaired() { regions 'split($8, stores, ",") != 3 || $8 ~ /[[,]3[],]/ { left = 1 } END { exit left || !NR }'; }
}
is_settled() { is_idle 2 && are_split; }
tables_mb() { table_files "$dir" | awk '{ sum += $2 } END { printf "%d\n", sum / 1e6 }'; }

begin_step() {
    local id
    before=() began=$EPOCHREALTIME
    for id in "${cluster_pids[@]}"; do
        before[$id]=$(usage "$id")
        echo 5 >"/proc/$id/clear_refs" # resets the peak memory
    done
}

end_step() {
    took=$(seconds_since "$began") more=''
    within "$patience" is_settled || more='>'
}

# record NAME: reads a line for each process, with its usage after and before the step.
record() {
    awk -v head="$side|$1|$took|$more" -v mb="$mb" -v hz="$(getconf CLK_TCK)" '
        { ticks += $1 - $4; bytes += $2 - $5; if ($3 > peak) peak = $3 }
        END { printf "%s%.1f|%.2f|%d|%.2f\n", head, ticks / hz / NR / mb * 1000, bytes / NR / mb / 1e6, peak / 1024,
            ticks / hz }' |
        tee -a "$tmp/rows" >&2
}

# record_stores NAME [PID...]
record_stores() {
    local id
    (($# > 1)) || set -- "$1" "${cluster_pids[@]}"
    kill -0 "${@:2}" || die 'a node has ended'
    for id in "${@:2}"; do echo "$(usage "$id") ${before[$id]:-}"; done | record "$1"
}

# run_command NAME ARGUMENT...: a step that is one command of flotilla.
run_command() {
    local now last
    begin_step
    "$flotilla" "${@:2}" 2>"$tmp/said" &
    client=$!
    while now=$(usage $client); do last=$now && sleep 0.1; done
    wait $client || die "$(cat "$tmp/said")"
    client=''
    end_step
    record_stores "$1"
    more='' record "$1: the command" <<<"${last:-}"
}

# The first namespace that is created has the id 2. loadgen writes all keys before it reads.
read_keys() { "$loadgen" --op get --keys "$keys" --value "$value" --warm 0 --seconds 0.1 --namespace 2 >/dev/null; }

load() {
    retry "$flotilla" namespace create large
    begin_step
    read_keys || die 'the keys were not written'
    end_step
    record_stores load
}

restart() {
    local i
    cluster_stop || die 'a node has not stopped cleanly'
    cluster_pids=()
    begin_step
    for i in 1 2 3; do cluster_start $i || die "node $i did not start"; done
    within $((60 + mb / 10)) have_sizes || die 'the regions have no sizes'
    end_step
    record_stores restart
}

remove_store() { "$flotilla" store remove 3 >"$tmp/said" 2>&1; }

replace() {
    cluster_kill 3
    unset 'cluster_pids[3]'
    rm -rf "$dir/3"
    within 60 remove_store || die "$(cat "$tmp/said")"
    begin_step
    { cluster_join "$dir" 4 "$config" && cluster_start 4; } || die 'node 4 did not join'
    within $((120 + mb / 10)) are_repaired || die 'the store was not replaced'
    end_step
    record_stores 'replace: the receiver' "${cluster_pids[4]}"
    record_stores 'replace: a sender' "${cluster_pids[1]}" "${cluster_pids[2]}"
}

drop() {
    local goal=$(($(tables_mb) - 3 * mb * 9 / 10)) late=''
    is_free() { (($(tables_mb) <= goal)); }
    touch "$tmp/write"
    while [ -e "$tmp/write" ]; do
        "$loadgen" --op put --keys 100 --rate 100 --warm 0 --seconds 2 || echo 'all 0 0 0 0 0 30000' # its time limit
    done >"$tmp/writes" &
    client=$!
    begin_step
    "$flotilla" namespace drop copy --yes >/dev/null || die 'the namespace was not dropped'
    within "$patience" is_free || late='>'
    took=$late$(seconds_since "$began") more=$late
    rm "$tmp/write"
    wait $client
    client=''
    record_stores drop
    awk -v side="$side" '$1 == "all" && $7 > max { max = $7 }
        END { printf "%s|drop: the longest write|%.3f|||\n", side, max / 1000 }' "$tmp/writes" >>"$tmp/rows"
}

for side in ${SIDES:-last now}; do
    flotilla=$released cluster_pids=() cluster_ports=()
    [ "$side" != now ] || flotilla=$current
    cluster_run "$dir" 3 "$config"
    load
    restart
    replace
    ! grep 'snapshot is unconfirmed' "$dir"/*.log || die 'a copy was not confirmed'
    run_command 'back up' backup create "$dir/backup"
    ! grep unconfirmed "$tmp/said" || die 'the backup was not confirmed'
    run_command restore restore "$dir/backup" --namespace large --as copy
    grep -q " $((keys + 1)) rows" "$tmp/said" || die "rows are missing: $(cat "$tmp/said")"
    drop
    read_keys || die 'keys are lost'
    cluster_kill_all
    rm -rf "$dir"
done

echo "| $mb MB | seconds | last release | CPU s/GB | last | written GB/GB | last | peak MiB | last |"
echo '|---|---|---|---|---|---|---|---|---|'
awk -F'|' '$1 != "now" { for (i = 3; i <= 6; i++) old[$2, i] = $i; next }
    { printf "| %s |", $2; for (i = 3; i <= 6; i++) printf " %s | %s |", $i, old[$2, i]; print "" }' "$tmp/rows"
awk -F'|' '{ cpu[$1, $2 ~ /^replace/ ? "a copy" : $2 == "back up" ? "a backup" : ""] += $7 }
    function compare(step) {
        if (cpu["last", step] > 0)
            printf "%s costs the stores %.2f CPU seconds, %.2f times as many as with the last release\n",
                step, cpu["now", step], cpu["now", step] / cpu["last", step]
    }
    END { print ""; compare("a copy"); compare("a backup") }' "$tmp/rows"
