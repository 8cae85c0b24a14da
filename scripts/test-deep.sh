#!/usr/bin/env bash
# Runs tests with new random seeds for the given time: simulations, kills, power cuts, failing syncs, fuzzing.
#
#   scripts/test-deep.sh MINUTES [KIND]...      default: 60 minutes, all kinds
#
# KIND is one of `all_kinds`, such as storms. Runs one kind after the other, and again, until the time is over; it begins
# after the builds. At the end prints one line with the number of rounds of each kind, and appends it to
# build/deep-runs.md. After a failure it prints the command that repeats the test, finishes the current pass of the
# loop, and exits with 1. It also exits with 1 if no test has run.
#
# A void seed of `flotilla sim` proves nothing, because too little happened. It is neither a round nor a failure. But if
# all storms or all sim-seeds of a pass are void, that kind has failed.
set -uo pipefail
cd "$(dirname "$0")/.."
minutes=${1:-60}
shift || true
all_kinds=(raft-seeds node-seeds region-seeds storms sim-seeds old-seeds sim-compilers kill-rounds power-cuts copy-cuts node-faults shards bank-rounds queue-rounds
    redis-programs redis-backlog redis-seeds split-seeds redis-million continents
    disk-seeds fsyncgate upgrades upgrade-kills released-tests released-specs rule-seeds why-cases previews flush-cuts fuzz-seconds fuzz-mutants reloads sanitized-seeds sanitized-specs)
kinds=${*:-${all_kinds[*]}}
case $minutes in '' | *[!0-9]*)
    echo "usage: scripts/test-deep.sh MINUTES [KIND]..." >&2
    exit 2
    ;;
esac
for kind in $kinds; do
    [[ " ${all_kinds[*]} " == *" $kind "* ]] && continue
    echo "deep: unknown kind \"$kind\"; the kinds are: ${all_kinds[*]}" >&2
    exit 2
done
jobs=${JOBS:-$(nproc)}
logs=build/deep
mkdir -p $logs
rm -f $logs/*.all.log
failed=0
declare -A rounds=() skipped=() void=()

[[ " $kinds " != *" redis-"@(programs|backlog)" "* ]] || scripts/deps.sh npm || exit
for preset in release fuzz dev; do
    echo "deep: building preset $preset"
    { cmake --preset $preset && cmake --build --preset $preset -j"$jobs"; } >"$logs/build-$preset.log" 2>&1 || {
        tail -30 "$logs/build-$preset.log"
        exit 1
    }
done

# run_kind KIND ROUNDS COMMAND...: runs the command, which does ROUNDS rounds of KIND. Does nothing if KIND is not
# selected or the time is over. If the command exits with 77, it cannot run on this machine, and KIND is skipped from
# then on.
run_kind() {
    local kind=$1 count=$2 code
    shift 2
    [ $SECONDS -lt $ends ] || return 0
    [[ " $kinds " == *" $kind "* ]] || return 0
    [ -z "${skipped[$kind]:-}" ] || return 0
    has_work=true
    "$@" >"$logs/$kind.log" 2>&1
    code=$?
    # `flotilla sim` exits with 3 if some seeds are void and none has failed. Its last line has the numbers.
    local some_passed='^([1-9][0-9]*) passed, 0 failed, ([0-9]+) void$'
    if [ $code -eq 3 ] && [[ $(tail -1 "$logs/$kind.log") =~ $some_passed ]]; then
        code=0 count=${BASH_REMATCH[1]}
        void[$kind]=$((${void[$kind]:-0} + BASH_REMATCH[2]))
    elif [ $code -eq 3 ] && [ "$kind" = sim-compilers ]; then # it ends at a void seed, and has then compared nothing
        void[$kind]=$((${void[$kind]:-0} + count))
        code=0 count=0
    fi
    case $code in
    0)
        rounds[$kind]=$((${rounds[$kind]:-0} + count))
        cat "$logs/$kind.log" >>"$logs/$kind.all.log"
        sed -n "s/^SKIP/deep: $kind: &/p" "$logs/$kind.log" | sort -u # parts that cannot run on this machine
        ;;
    77)
        skipped[$kind]=$(grep -m1 -iE '^skip' "$logs/$kind.log" || echo "skipped")
        echo "deep: $kind: ${skipped[$kind]}"
        ;;
    *)
        failed=$((failed + 1))
        echo "deep: $kind FAILED with $code; repeat: $*"
        tail -30 "$logs/$kind.log"
        cp "$logs/$kind.log" "$logs/$kind.failed.$failed.log"
        ;;
    esac
    printf 'deep: %-14s %6s rounds so far, %4d s left\n' "$kind" "${rounds[$kind]:-0}" $((ends > SECONDS ? ends - SECONDS : 0))
}

# sums KIND PATTERN: prints the sum of each counter over all rounds. Counters are `name N` pairs in the output of KIND,
# on lines that begin with PATTERN.
sums() {
    [ -f "$logs/$1.all.log" ] || return 0
    awk -v pattern="^($2)" '
        $0 ~ pattern {
            gsub(/[,;:]/, " ")
            for (i = 2; i <= NF; i++)
                if ($i ~ /^[0-9]+$/ && $(i - 1) !~ /^[0-9]+$/) {
                    if (!($(i - 1) in sum)) order[++n] = $(i - 1)
                    sum[$(i - 1)] += $i
                }
        }
        END { for (i = 1; i <= n; i++) if (sum[order[i]]) printf "%s%s %d", (i > 1 ? " " : ""), order[i], sum[order[i]] }
    ' "$logs/$1.all.log"
}

ends=$((SECONDS + minutes * 60))
seed=$(od -An -N4 -tu4 /dev/urandom | tr -d ' ')
echo "deep: $minutes minutes, first seed $seed"
has_work=true # false after a pass that has started nothing: its kinds are skipped, or run only once
while $has_work && [ $SECONDS -lt $ends ] && [ $failed -eq 0 ]; do
    has_work=false
    run_kind raft-seeds 200 build/release/bin/raft_sim --seed "$seed" --seeds 200
    run_kind node-seeds 100 build/release/bin/node_node_sim_test --seeds "$seed" 100
    run_kind region-seeds 500 env CHANGE_SEED="$seed" CHANGE_SEEDS=500 build/release/bin/region_region_chaos_test
    run_kind storms 50 build/release/bin/flotilla sim --storm --seed "$seed" --seeds 50 --jobs "$jobs"
    run_kind storms 200 build/release/bin/flotilla sim --storm --short --seed "$seed" --seeds 200 --jobs "$jobs"
    run_kind sim-seeds 50 build/release/bin/flotilla sim --short --seed "$seed" --seeds 50 --jobs "$jobs"
    run_kind sim-seeds 20 build/release/bin/flotilla sim --seed "$seed" --seeds 20 --jobs "$jobs"
    [ -n "${rounds[old-seeds]:-}" ] || run_kind old-seeds 1 env LONG=1 tests/sim/sim-seeds.sh
    run_kind sanitized-seeds 4 build/dev/bin/flotilla sim --seed $((seed + 20)) --seeds 4 --jobs "$jobs"
    run_kind sim-compilers 3 tests/sim/sim-compilers.sh "$seed" 3
    run_kind kill-rounds 20 build/release/bin/kill_loop 20 8 "$seed"
    run_kind power-cuts 5 tests/power/powercut.sh 5 "$seed"
    run_kind node-faults 3 env FAULTS_SEED="$seed" tests/faults/node-faults.sh 3
    run_kind shards 1 tests/modes/shards.sh limited
    run_kind bank-rounds 6 env BANK_ROUNDS=6 BANK_PAUSE=0 BANK_SEED="$seed" BANK_ACCOUNTS=$((seed / 1000 % 2 ? 100000 : 32)) tests/apps/bank.sh
    run_kind queue-rounds 6 env QUEUE_ROUNDS=6 QUEUE_PAUSE=0.001 QUEUE_SEED="$seed" tests/apps/work_queue.sh
    run_kind redis-programs 3 env PROGRAMS_ROUNDS=3 PROGRAMS_SEED="$seed" tests/redis/programs.sh
    run_kind redis-seeds 3 tests/redis/redis_compare.sh 500 0 "$seed" $((seed + 1))
    run_kind split-seeds 1 tests/redis/regions.sh 600 "$seed"
    run_kind split-seeds 1 env SEED="$seed" busted --run=sim spec/sim/calls_anywhere_spec.lua
    [ -n "${rounds[redis-backlog]:-}" ] || run_kind redis-backlog 1 env PROGRAMS_BACKLOG=50000 PROGRAMS_SEED="$seed" tests/redis/programs.sh
    [ -n "${rounds[redis-million]:-}" ] || run_kind redis-million 1 tests/redis/redis_million.sh
    [ -n "${rounds[continents]:-}" ] || run_kind continents 5 tests/continents/run.sh sun lossy slow broken cut
    run_kind copy-cuts 10 tests/power/copies.sh 10 "$seed"
    run_kind disk-seeds 12 tests/disk/run.sh --jobs $((2 * jobs)) "$seed-$((seed + 11))"
    run_kind fsyncgate 1 tests/power/fsyncgate.sh
    run_kind upgrades 1 tests/upgrade/gate-upgrade.sh
    run_kind upgrades 1 tests/upgrade/gate-upgrade-users.sh
    run_kind upgrades 1 tests/upgrade/gate-upgrade-follow.sh
    run_kind upgrades 1 tests/upgrade/gate-upgrade-defaults.sh
    run_kind upgrades 1 tests/isolated.sh tests/upgrade/gate-upgrade-unfinalized.sh
    run_kind upgrades 1 tests/upgrade/package-upgrade.sh
    run_kind upgrades 1 tests/upgrade/answers.sh
    run_kind upgrade-kills 2 tests/upgrade/gate-upgrade-killed.sh 2
    [ -n "${rounds[released-tests]:-}" ] || run_kind released-tests 1 tests/isolated.sh tests/upgrade/released_tests.sh
    [ -n "${rounds[released-specs]:-}" ] || run_kind released-specs 1 tests/upgrade/released_specs.sh all # its seeds are fixed
    run_kind rule-seeds 10 env SEED="$seed" SEEDS=10 busted --run=sim spec/sim/combinations_spec.lua
    run_kind why-cases 1000 env SEED="$seed" SEEDS=10 busted --run=sim spec/sim/why_random_spec.lua
    [ -n "${rounds[previews]:-}" ] || run_kind previews 50 env SEEDS=50 busted --run=sim spec/sim/forecast_spec.lua
    run_kind flush-cuts 500 env HUNT_CUTS=500 build/release/bin/storage_engine_rocks_test never_split
    run_kind fuzz-seconds 10 env FUZZ_SEED="$seed" scripts/fuzz.sh 10
    run_kind fuzz-mutants 1 env FUZZ_SEED="$seed" FUZZ_MUTANTS_FACTOR=5 ctest --test-dir build/dev -R '^fuzz\.' -j"$jobs" --output-on-failure
    [ -n "${rounds[reloads]:-}" ] || run_kind reloads 2000 build/release/bin/script_reload_soak 2000 256
    [ -n "${rounds[sanitized-specs]:-}" ] || run_kind sanitized-specs 1 scripts/test.sh long
    seed=$((seed + 1000))
done

{
    [ -s build/deep-runs.md ] || printf '# Deep runs\n\nAppended by scripts/test-deep.sh; each line is one run.\n\n| date | commit | minutes | counts | failures |\n|---|---|---|---|---|\n'
    counts=''
    for kind in $kinds; do
        detail=''
        case $kind in
        raft-seeds) detail=$(sums $kind 'events |crashes |elections ') ;;
        region-seeds) detail=$(sums $kind 'total') ;;
        storms) detail=$(sums $kind 'total|  acknowledged|  splits|  crashes') ;;
        node-faults) detail=$(sums $kind 'node-faults:') ;;
        upgrade-kills) detail=$(sums $kind 'unfinished:') ;;
        sim-seeds) detail=$(sums $kind 'total|  ops|  nodes|  faults') ;;
        esac
        [ -z "${void[$kind]:-}" ] || detail="void ${void[$kind]} $detail"
        counts+="$kind ${rounds[$kind]:-0}${skipped[$kind]:+ (skipped)}${detail:+ ($detail)}, "
    done
    printf '| %s | %s | %s | %s | %s |\n' "$(date -u +%F)" "$(git rev-parse --short HEAD)" $((SECONDS / 60)) "${counts%, }" $failed
} >>build/deep-runs.md
tail -1 build/deep-runs.md
((${#rounds[@]} + failed > 0)) || { echo "deep: no test has run" >&2 && exit 1; }
[ $failed -eq 0 ]
