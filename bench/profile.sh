#!/usr/bin/env bash
# Prints how much CPU time a cluster spends in each stage of an operation: network, Raft, log, RocksDB and others.
# Starts three nodes on this machine, puts a load of 256 concurrent callers on them, and samples them with perf.
#
#   bench/profile.sh [put|get|scan]...      default: all three
#
# SECONDS_EACH: how long to sample each operation (default 4). KEEP=FILE: keeps the last samples for `perf report`.
# Needs perf (make deps-bench) and the permission to use it. bench/README.md explains the output.
set -uo pipefail
# shellcheck source=../scripts/lib.sh
. "$(dirname "$0")/../scripts/lib.sh"
need_program
for tool in perf luajit addr2line; do command -v $tool >/dev/null || die "$tool is needed: make deps-test deps-bench"; done
bin=$(dirname "$flotilla")
seconds=${SECONDS_EACH:-4}
rate=1999 # samples per second and thread; a prime number, so that samples do not coincide with timers
ops=("$@")
[ ${#ops[@]} -gt 0 ] || ops=(put get scan)
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-profile-XXXXXX")
clean_up() {
    cluster_kill_all
    rm -rf "$dir"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

cluster_run "$dir" 3 "policy = { interval_ms = 0 },"
leader=$(cluster_leader) || die "no leader was elected"
all=$(IFS=,; echo "${cluster_pids[*]}")
load() { "$bin/loadgen" --op "$1" --callers 256 --connections 4 --value 128 --seconds "$2" --pid "$all" --brief; }
# Before it reads, loadgen writes the keys. The following runs use them too.
load get 1 >/dev/null || die "the keys could not be written"
for op in "${ops[@]}"; do
    # loadgen adds a warm-up of one second. So the load begins 1.5 s before the sampling, and ends 0.5 s after it.
    load "$op" $((seconds + 1)) >"$dir/load" &
    loadgen=$!
    sleep 1.5
    perf record -q -e cpu-clock -F $rate --call-graph fp -p "$all" -o "$dir/samples" sleep "$seconds" 2>"$dir/perf.log" ||
        die "perf does not work here: $(tail -1 "$dir/perf.log")"
    wait $loadgen || die "the load failed ($op)"
    read -r per_second p50 p99 _ cpu <"$dir/load"
    printf '\n%s: %s a second, p50 %s ms, p99 %s ms, %s us of CPU on all nodes\n' "$op" "$per_second" "$p50" "$p99" "$cpu"
    perf script -F comm,pid,ip,sym,dso -i "$dir/samples" 2>/dev/null |
        luajit tools/stages.lua "$(realpath "$flotilla")" "${cluster_pids[leader]}" $rate "$((per_second * seconds))"
    [ -z "${KEEP:-}" ] || cp "$dir/samples" "$KEEP"
done
cluster_stop
