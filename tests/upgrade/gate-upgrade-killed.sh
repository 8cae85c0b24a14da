#!/usr/bin/env bash
# The full stop at its worst: kills a cluster of the first release during splits, merges and moves, and migrates its data.
#
#   tests/upgrade/gate-upgrade-killed.sh [ROUNDS [RELEASED_PROGRAM]]      default: 2 rounds; builds 0.1 and 0.7, once
#
# Each kill ends all four nodes of a new cluster at once, while a client writes. Then this version must open the stores,
# have every acknowledged write, make all regions healthy, hold equal replicas, and log no error.
#
# A kill counts as a round only if it has interrupted all three kinds of change. Otherwise it is repeated:
#   a split or merge   this version applies it on a store on which the released one had not. Nobody asks for changes
#                      after the kill, so the released version had begun it.
#   a snapshot         a store has a file in snap/ for a region of which it had installed no snapshot.
#
# After a failure the logs and the data are kept, and the folder `killed` has the stores as the kill left them.
# MACHINE_LIBRARY (build/release/lib/libmachine.so): the library that makes syncs slow (spec/node/machine.c).
rounds=${1:-2} released=${2:-}
[[ $rounds =~ ^[1-9][0-9]*$ ]] || {
    echo 'usage: tests/upgrade/gate-upgrade-killed.sh [ROUNDS [RELEASED_PROGRAM]]' >&2
    exit 2
}
# shellcheck source=../lib/lib-upgrade.sh
. "$(dirname "$0")/../lib/lib-upgrade.sh"
machine_library=${MACHINE_LIBRARY:-$root/build/release/lib/libmachine.so}
[ -r "$machine_library" ] || die "there is no $machine_library: run make build-all first"
# Today's client refuses the first release, and that of 0.7 does not.
client_tree=$(build_released 0.7 && echo "${released%/build/release/*}") &&
    cmake --build "$client_tree/build/release" --target libflotilla >/dev/null || die 'no client of release 0.7'
old_luajit=(env "FLOTILLA_LIBRARY=$client_tree/build/release/lib/libflotilla.so" luajit)
[ -n "$released" ] || build_released

stores=(1 2 3 4)
kills_a_round_max=15
# Snapshots are as slow as the option allows. Policies move nothing, because only neighbours on the same stores merge.
config="storage = { ballast_bytes = 0, segment_bytes = '4MiB' }, region = { copy_bytes_per_s = '1MiB' },
  policy = { interval_ms = 500, params = { balance = { moves_max = 0 } } },"

# The areas of region-changer.lua. The first gets 4.5 MiB, so that its snapshot takes seconds.
areas=(moved{1..4} split{1..8}) large_keys=(moved1/{1..9}) all_keys=({moved{1..4},split{1..8}}/{1..9})

writer() { "${old_luajit[@]}" "$client_tree/tests/lib/recorded-writer.lua" "$1" "$FLOTILLA_ENDPOINT" "${@:2}"; }

# set_sync_ms STORE MS: makes each sync of the store take MS longer, up to 255. Writes in place: the node maps the file.
set_sync_ms() {
    printf "\\0\\0\\0\\0\\0\\0\\0\\0\\$(printf %03o "$2")\\0\\0\\0\\0\\0\\0\\0" 1<>"$dir/$1.machine"
}

# Succeeds if every region has exactly three replicas, so no move is under way. Column 8 has the stores of a region.
has_three_replicas() {
    "$flotilla" region list -o raw | awk -F'\t' 'split($8, stores, ",") != 3 { print; bad = 1 } END { exit bad || !NR }'
}

start_released_cluster() {
    local i area
    flotilla=$released cluster_ports=() cluster_pids=()
    cluster_new "$dir" ${#stores[@]} "$config" || die 'init failed'
    for i in "${stores[@]}"; do
        set_sync_ms "$i" 0
        MACHINE=$dir/$i.machine LD_PRELOAD=$machine_library cluster_start "$i" || die "node $i did not start"
    done
    cluster_leader >/dev/null || die 'there is no leader'
    gate_until 'the first region has three replicas' has_three_replicas
    for area in "${areas[@]}"; do gate_until "a region begins at $area" "$flotilla" region split "$area"; done
    writer fill "${large_keys[@]}" >"$dir/acknowledged" || die 'the first rows were not written'
}

change_regions_and_kill() {
    local i clients ms=$((1500 + RANDOM % 2500))
    "${old_luajit[@]}" "$client_tree/tests/lib/recorded-writer.lua" write "$FLOTILLA_ENDPOINT" "${all_keys[@]}" >"$dir/written" &
    clients=($!)
    "${old_luajit[@]}" "$client_tree/tests/lib/region-changer.lua" "$FLOTILLA_ENDPOINT" $RANDOM &
    clients+=($!)
    sleep "$((ms / 1000)).$(printf %03d $((ms % 1000)))"
    # With slow disks a change takes longer, and the stores apply it at different times.
    for i in "${stores[@]}"; do set_sync_ms "$i" $((20 + RANDOM % 100)); done
    sleep "0.$((2 + RANDOM % 5))"
    kill -9 "${cluster_pids[@]}"
    cluster_kill_all 2>/dev/null
    for i in "${clients[@]}"; do
        kill "$i"
        wait "$i"
        [ $? -eq 143 ] || die 'a client has ended by itself'
    done
    [ -s "$dir/written" ] || die 'no write was acknowledged while the regions changed'
    cat "$dir/written" >>"$dir/acknowledged"
    mkdir "$dir/killed"
    for i in "${stores[@]}"; do cp -a "$dir/$i" "$dir/killed" && mv "$dir/$i.log" "$dir/killed" || exit 1; done
}

open_and_check() {
    local i
    flotilla=$current
    for i in $(shuf -e "${stores[@]}"); do
        sed -i "s/copy_bytes_per_s = '1MiB'//" "$dir/$i.lua"
        cluster_start "$i" --migrate || die "node $i does not open the data of the released version"
    done
    gate_until 'all regions are healthy' gate_is_healthy
    gate_until 'all moves have ended' has_three_replicas
    writer check <"$dir/acknowledged" || die 'the rows differ from what was written'
    upgrade_compare_replicas
    cluster_stop || die 'a node did not exit cleanly'
    # A released leader can propose such entries when a region is split under load, and this version must apply them as
    # the released one does. If they have done harm, the checks of the rows have failed.
    upgrade_check_logs <(grep -v 'log entries have changed keys of another region' "$dir"/?.log)
}

# right_halves LOG MESSAGE: prints the right regions of the splits or merges that are logged with this message.
right_halves() { sed -n "s/.*msg=\"$2\".* right=\([0-9]*\).*/\1/p" "$1" | sort -u; }

# count_completed RELEASED_MESSAGE CURRENT_MESSAGE: prints how many splits or merges only this version has applied,
# summed over the stores. Leaves out a store whose released log lacks some of these lines because of its rate limit.
count_completed() {
    local i
    for i in "${stores[@]}"; do
        grep -q "$1.*suppressed=" "$dir/killed/$i.log" ||
            comm -13 <(right_halves "$dir/killed/$i.log" "$1") <(right_halves "$dir/$i.log" "$2")
    done | wc -l
}

# Prints how many snapshots were under way. The name of a file begins with its region's id in 16 hexadecimal digits.
count_snapshots() {
    local i file
    for i in "${stores[@]}"; do
        find "$dir/killed/$i" -path '*/snap/*' -type f -printf '%f\n' | while read -r file; do
            grep -q "a copy of a region is here\" region=$((16#${file:0:16})) " "$dir/killed/$i.log" || echo "$file"
        done
    done | wc -l
}

kills=0 all_splits=0 all_merges=0 all_snapshots=0
for ((round = 1; round <= rounds; round++)); do
    for ((try = 1; ; try++)); do
        dir=$gate_dir/$((++kills))
        start_released_cluster
        change_regions_and_kill
        open_and_check
        splits=$(count_completed 'a region was split' 'a region was split')
        merges=$(count_completed 'two regions are one' 'two regions were merged')
        snapshots=$(count_snapshots)
        echo "round $round, kill $try: unfinished were $splits splits, $merges merges, $snapshots snapshots"
        all_splits=$((all_splits + splits)) all_merges=$((all_merges + merges))
        all_snapshots=$((all_snapshots + snapshots))
        ((splits && merges && snapshots || try < kills_a_round_max)) ||
            die "void: none of $try kills has interrupted a split, a merge and a snapshot"
        rm -rf "$dir"
        ! ((splits && merges && snapshots)) || break
    done
done
echo "unfinished: kills $kills, splits $all_splits, merges $all_merges, snapshots $all_snapshots"
gate_end
