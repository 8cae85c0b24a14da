#!/usr/bin/env bash
# Measures Flotilla and comparable systems alternately. Prints tables; docs/benchmarks.md explains them.
#
#   bench/run.sh [storage|rows|node|assertions|cluster|applications|history|procedures|redis|calls|overload|release|scale|regions|idle|script|load|raft|route|pd]...      default: all
#
# REPS (3): repetitions. SECONDS_EACH (3): duration of each measurement. REGIONS (10000): regions in the parts "regions"
# and "idle".
#
# The other systems are optional (make deps-bench). Without them only Flotilla is measured, and a message says so.
set -uo pipefail
# shellcheck source=../scripts/lib.sh
. "$(dirname "$0")/../scripts/lib.sh"
# shellcheck source=clusters.sh
. "$(dirname "$0")/clusters.sh"
need_program
bin=$(dirname "$flotilla")
reps=${REPS:-3}
each=${SECONDS_EACH:-3}
parts=("$@")
[ ${#parts[@]} -gt 0 ] || parts=(storage rows node assertions cluster applications history procedures redis calls overload release scale regions idle script load raft route pd)
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
clean_up() {
    kill_clusters
    rm -rf "$dir"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# cpu PID: prints the CPU seconds that a process has used so far. Fields 14 and 15: user and system time, in 1/100 s.
cpu() { awk '{ print ($14 + $15) / 100 }' "/proc/$1/stat"; }

# split_regions COUNT UNTIL: splits regions until there are COUNT, at keys such as r00500. Each pass splits every region
# once, in the middle, because a region accepts one split at a time. Stops early when the shell's $SECONDS reaches
# UNTIL. Prints the number of regions.
split_regions() {
    local leader regions=0
    while [ "$regions" -lt "$1" ] && [ $SECONDS -lt "$2" ]; do
        leader=$(cluster_leader) || return 1
        "$flotilla" console -e "127.0.0.1:${cluster_ports[leader]}" --eval "(function()
            local function number_of(key, default) return tonumber((key or ''):match(':r(%d+)$')) or default end
            for _, r in ipairs(admin.region.list { limit = 10000 }) do
                local first, last = number_of(r.start_key, 0), number_of(r.end_key, $1)
                local middle = ('r%05d'):format(math.floor((first + last) / 2))
                if last - first > 1 then pcall(admin.region.split, { key = middle, wait_ms = 0 }) end
            end
        end)()" >/dev/null 2>&1
        regions=$(region_check regions)
        echo "bench: ${regions:=0} regions" >&2
    done
    echo "$regions"
}

# region_check FIELD: prints a field of `region check`: regions or problem_count.
region_check() { "$flotilla" region check -o json 2>/dev/null | sed -n "s/.*\"$1\": *\([0-9]*\).*/\1/p"; }

# wait_until_replicated SECONDS: waits until every region has all its replicas, and prints how many seconds that took.
# Fails if it takes longer than SECONDS.
wait_until_replicated() {
    local began=$SECONDS
    until [ "$(region_check problem_count)" = 0 ]; do
        [ $((SECONDS - began)) -lt "$1" ] || return 1
        sleep 0.2
    done
    echo $((SECONDS - began))
}

# For the three nodes of the cluster together: all_cpu prints the CPU seconds that they have used, all_memory their
# memory in KiB.
all_cpu() { for i in 1 2 3; do cpu "${cluster_pids[i]}"; done | awk '{ n += $1 } END { print n }'; }
all_memory() { for i in 1 2 3; do awk '/VmRSS/ { print $2 }' "/proc/${cluster_pids[i]}/status"; done | awk '{ n += $1 } END { print n }'; }

# Measures a cluster with REGIONS regions: splits under load, an idle time, and a restart.
regions_part() {
    local wanted=${REGIONS:-10000} i load count settled memory cpu began idle=20
    cluster_new "$dir/regions" 3 || die "init failed"
    for i in 1 2 3; do cluster_start "$i" || die "node $i did not start"; done
    wait_until_replicated 30 >/dev/null || die "the cluster does not serve"
    memory=$(all_memory)
    "$bin/loadgen" --endpoint "$FLOTILLA_ENDPOINT" --op mix --callers 16 --connections 4 --seconds 10 --rate 2000 --value 128 \
        --keys 100000 >"$dir/splits.load" 2>&1 &
    load=$!
    count=$(split_regions "$wanted" $((SECONDS + 300))) || die "there is no leader"
    wait "$load" || die "requests failed during splits: $(tail -3 "$dir/splits.load")"
    settled=$(wait_until_replicated 120) || die "regions miss replicas after 120 s: $("$flotilla" region check | head -5)"
    echo "$count regions on 3 nodes; every replica caught up $settled s after the last split; no request under them failed"
    sleep 5
    cpu=$(all_cpu)
    sleep "$idle"
    awk -v regions="$count" -v seconds="$idle" -v cpu_before="$cpu" -v cpu_after="$(all_cpu)" \
        -v memory_before="$memory" -v memory_after="$(all_memory)" 'BEGIN {
        printf "idle: %.2f %% of a core for a node; %.1f KiB of memory for a replica\n",
            (cpu_after - cpu_before) / seconds / 3 * 100, (memory_after - memory_before) / 3 / regions }'
    cluster_stop || die "a node did not stop cleanly"
    began=$SECONDS
    for i in 1 2 3; do cluster_start "$i" || die "node $i did not start again"; done
    wait_until_replicated 120 >/dev/null || die "regions miss replicas 120 s after a restart"
    echo "a restart of all nodes: every region has its leader and its replicas after $((SECONDS - began)) s"
    cluster_stop
}

# Measures the CPU time of two idle clusters with REGIONS regions, of the last release and this version, in the same minutes.
idle_part() {
    local wanted=${REGIONS:-10000} flotilla=$flotilla released name rep old new idle=60
    has_release "$(last_release)" || { echo "bench: the last release is not in this clone"; return; }
    build_released "$(last_release)"
    local -A program=([released]=$released [current]=$flotilla)
    for name in released current; do
        start_cluster $name "${program[$name]}" "$dir/$name" 3
        [ "$(split_regions "$wanted" $((SECONDS + 600)))" = "$wanted" ] || die "$name: there are not $wanted regions"
        wait_until_replicated 120 >/dev/null || die "$name: regions miss replicas after 120 s"
    done
    sleep $idle
    for ((rep = 0; rep < reps; rep++)); do
        old=$(on released all_cpu) new=$(on current all_cpu)
        sleep $idle
        echo "$old $(on released all_cpu) $new $(on current all_cpu)" | awk -v seconds=$idle '{
            old = ($2 - $1) / seconds / 3 * 100; new = ($4 - $3) / seconds / 3 * 100
            printf "a node takes %.2f %% of a core, and %.2f %% in the last release: %.2f times\n", new, old, new / old }'
    done
    echo "regions at the end: $(on current region_check regions), and $(on released region_check regions) in the last release"
    kill_clusters
}

# Measures our Raft core and etcd's Raft library alternately.
raft_part() {
    local rep peer=$dir/etcdraft
    if ! command -v go >/dev/null ||
        ! GO111MODULE=off GOPATH=/usr/share/gocode GOCACHE=$(realpath "$bin/..")/gocache go build -o "$peer" bench/peers/etcdraft.go 2>"$dir/go.log"; then
        echo "bench: Go or etcd's library is not installed (make deps-bench): only ours is measured"
        peer=
    fi
    for ((rep = 0; rep < reps; rep++)); do
        "$bin/raft_core" "$each" | sed 's/^/flotilla /'
        [ -z "$peer" ] || GOMAXPROCS=1 "$peer" "$each" | sed 's/^/etcd     /'
    done
}

# Prints the scorecard of today's policies, and of the released ones if this clone has them in its history.
# That release has neither rules nor flags, so it runs only the first cases.
scorecard_part() {
    local release=0.2
    scorecard today=lua
    if has_release $release && git archive "$(commit_of $release)" lua | tar -x -C "$dir"; then
        scorecard "$release=$dir/lua" hot-regions hot-range zipf hot-writes moving-spot slow-store added-stores
    fi
}

scorecard() {
    LUA_PATH="$bin/../lua/?.lua;;" LUA_CPATH="$bin/../lua/?.so;;" luajit bench/scorecard.lua "$@" ||
        die "the scorecard failed"
}

for part in "${parts[@]}"; do
    case $part in
    storage)
        printf '\n== storage library and plain RocksDB, same durability\n'
        "$bin/storage_bench" --seconds "$each" --reps "$reps" --dir "$dir/storage" || die "storage_bench failed"
        ;;
    node)
        printf '\n== node and Redis\n'
        bench/node.sh || die "bench/node.sh failed"
        ;;
    assertions)
        printf '\n== signed assertions and bare signature checks\n'
        bench/assertions.sh || die "bench-assertions failed"
        ;;
    cluster)
        printf '\n== clusters of three nodes: Flotilla, etcd and Tarantool\n'
        bench/cluster.sh || die "bench-cluster failed"
        ;;
    applications)
        printf '\n== transactions and watches: Flotilla and etcd\n'
        bench/applications.sh || die "bench/applications.sh failed"
        printf '\n== latency during background work\n'
        bench/background.sh || die "bench/background.sh failed"
        printf '\n== the Python client\n'
        bench/python.sh || die "bench/python.sh failed"
        printf '\n== the TypeScript client\n'
        bench/typescript_client.sh || die "bench/typescript_client.sh failed"
        ;;
    history)
        printf '\n== the price of a history\n'
        bench/history.sh || die "bench/history.sh failed"
        ;;
    procedures)
        printf '\n== procedures: Flotilla, Tarantool and Redis\n'
        bench/procedures.sh || die "bench/procedures.sh failed"
        printf '\n== tables\n'
        bench/tables.sh || die "bench/tables.sh failed"
        ;;
    redis)
        printf '\n== the Redis protocol: Flotilla and Redis\n'
        bench/redis.sh || [ $? = 77 ] || die "bench/redis.sh failed"
        ;;
    calls)
        printf '\n== calls over regions, and large calls\n'
        bench/calls.sh || die "bench/calls.sh failed"
        ;;
    overload)
        printf '\n== three times the load that a cluster can serve\n'
        bench/overload.sh || die "bench/overload.sh failed"
        printf '\n== a light application beside careless ones\n'
        bench/neighbours.sh || die "bench/neighbours.sh failed"
        printf '\n== rates and weights of quotas\n'
        bench/quotas.sh || die "bench/quotas.sh failed"
        ;;
    release)
        printf '\n== rates beside those of the last release\n'
        bench/release.sh || [ $? = 77 ] || die "bench/release.sh failed"
        ;;
    scale)
        printf '\n== many regions, much data and tail latency, beside the last release\n'
        bench/scale.sh || [ $? = 77 ] || die "bench/scale.sh failed"
        ;;
    regions)
        printf '\n== a cluster with many regions: splits, idle, restart\n'
        regions_part
        ;;
    idle)
        printf '\n== an idle cluster with many regions, beside the last release\n'
        idle_part
        ;;
    script)
        printf '\n== scripts: cost of a policy run, and effect of endless scripts on other requests\n'
        "$bin/script_bench" || die "script_bench failed"
        bench/hostile.sh || die "bench-hostile failed"
        ;;
    load)
        printf '\n== balance of load in the simulator, and that of the policies of the last release\n'
        scorecard_part
        printf '\n== balance of load on real nodes\n'
        bench/hot-spots.sh || die "hot-spots failed"
        ;;
    raft)
        printf '\n== Raft core and etcd'"'"'s Raft library, in memory; per second of CPU time\n'
        raft_part
        ;;
    rows)
        printf '\n== moving the rows of a region on RocksDB while another region applies entries\n'
        "$bin/rows_bench" "$dir/rows" || die "rows_bench failed"
        ;;
    route)
        printf '\n== routing engine and route catalog, in memory; CPU time\n'
        "$bin/route_bench" || die "route_bench failed"
        ;;
    pd)
        printf '\n== placement driver of 100,000 regions on 100 stores, and passes with 100 rules, in memory; CPU time\n'
        "$bin/pd_bench" 100000 100 || die "pd_bench failed"
        bench/preview.sh || die "bench/preview.sh failed"
        ;;
    *) die "unknown part \"$part\" (storage, rows, node, assertions, cluster, applications, history, procedures, redis, calls, overload, release, scale, regions, idle, script, load, raft, route, pd)" ;;
    esac
done
