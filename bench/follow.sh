#!/usr/bin/env bash
# Measures what `backup follow` costs three stores, and whether it and a standby keep up with half of their peak rate.
# The repository is a folder, and the standby one node. All run on this machine.
#
#   KEYS=100000 REGIONS=10000 REPS=3 SECONDS_EACH=12 bench/follow.sh [cpu|delays|growth]...      default: all
#
#   cpu      the stores' CPU time for a put, alternately in a cluster that nobody follows and in one with a follower
#   delays   by how much the repository and the standby are behind during a minute of puts
#   growth   the CPU time of following with ten times the keys, and with REGIONS idle regions
#
# RATE replaces half of the peak; 0: as many puts as the cluster takes.
# shellcheck disable=SC2119 # node_start needs no arguments
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=clusters.sh
. bench/clusters.sh
need_program
program=$flotilla loadgen=$(dirname "$flotilla")/loadgen
[ -x "$loadgen" ] || die "there is no $loadgen: run make build-all first"
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
keys=${KEYS:-100000} each=${SECONDS_EACH:-12} rate=${RATE:-} follower='' standby=''
end_part() {
    local process
    for process in $follower $standby; do kill "$process" && wait "$process"; done 2>/dev/null
    follower='' standby=''
    node_kill
    kill_clusters
    rm -rf "${dir:?}"/*
}
trap 'end_part; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM

# puts OPTION...: prints puts a second, three latencies, and the stores' CPU time for a put in us.
puts() {
    "$loadgen" --op put --keys "$keys" --callers 256 --connections 4 --seconds "$each" --brief \
        --pid "$(IFS=, && echo "${cluster_pids[*]}")" "$@" || die 'puts have failed'
}

# start NAME KEYS
start() {
    start_cluster "$1" "$program" "$dir/$1" 3 'policy = { interval_ms = 0 }, storage = { ballast_bytes = 0 },'
    "$loadgen" --op get --keys "$2" --callers 256 --connections 4 --seconds 1 --brief >/dev/null || die 'the keys were not written'
}

# await TEXT FILE
await() {
    local tries
    for ((tries = 0; tries < 1200; tries++)); do grep -q "$1" "$2" && return; sleep 0.5; done
    die "$(cat "$2")"
}

follow() {
    export FLOTILLA_BACKUP_KEY=$dir/keys/restore.key
    "$flotilla" backup init "$dir/repo" --keys "$dir/keys" >/dev/null 2>&1 || die 'there is no repository'
    "$flotilla" backup follow "$dir/repo" >"$dir/follower" 2>&1 &
    follower=$!
    await 'it goes on' "$dir/follower"
}

cpu_us() { awk -v hz="$(getconf CLK_TCK)" '{ printf "%.0f", ($14 + $15) * 1e6 / hz }' "/proc/$1/stat"; }

# Prints the means of the CPU time for a put: of the stores of the present cluster, and of the follower.
cost() {
    local before=0 after=0 result
    [ -z "$follower" ] || before=$(cpu_us "$follower")
    result=$(puts --rate "$rate" --warm 0) || exit
    sleep 3 # for the last round
    [ -z "$follower" ] || after=$(cpu_us "$follower")
    awk -v us=$((after - before)) -v s="$each" '{ printf "%s %.2f\n", $5, us / s / $1 }' <<<"$result"
}

measure_cpu() {
    local rep name
    start alone "$keys"
    start followed "$keys"
    follow
    for ((rep = 0; rep < ${REPS:-3}; rep++)); do
        for name in alone followed; do echo "$name $(on $name cost)"; done
    done | awk '{ print $1 ": the stores " $2 " us" ($1 == "alone" ? "" : ", the follower " $3 " us"); sum[$1] += $2 }
        END { printf "the stores need %.3f times the CPU time\n", sum["followed"] / sum["alone"] }'
}

delay_of() { "$flotilla" "$@" backup status -o json 2>/dev/null | jq .changes_delay_ms; }

measure_delays() {
    local first second load
    start followed "$keys"
    follow
    first=$FLOTILLA_ENDPOINT
    { node_new "$dir/standby" 'storage = { ballast_bytes = 0 },' && node_start; } || die 'the standby did not start'
    second=$FLOTILLA_ENDPOINT FLOTILLA_ENDPOINT=$first
    "$flotilla" -e "$second" restore "$dir/repo" --follow >"$dir/restore" 2>&1 &
    standby=$!
    await 'is loaded' "$dir/restore"
    each=60 puts --rate "$rate" >"$dir/load" &
    load=$!
    while sleep 1 && kill -0 $load 2>/dev/null; do echo "$(delay_of) $(delay_of -e "$second")"; done >"$dir/delays"
    wait $load || exit
    echo "$(cut -d ' ' -f 1 "$dir/load") puts a second. The greatest delays in ms, of the repository and of the standby:"
    awk '{ half = NR <= 30 ? 1 : 2; for (i = 1; i <= 2; i++) if ($i > most[half, i]) most[half, i] = $i }
        END { print "first half", most[1, 1], most[1, 2]; print "second half", most[2, 1], most[2, 2] }' "$dir/delays"
}

# split_into COUNT: each pass halves all regions of the keys r00000 and above, which get no puts.
split_into() {
    while (($("$flotilla" region list -o raw | wc -l) < $1)); do
        "$flotilla" console -e "127.0.0.1:${cluster_ports[$(cluster_leader)]}" --eval "(function()
            local function number_of(key, default) return tonumber((key or ''):match(':r(%d+)$')) or default end
            for _, r in ipairs(admin.region.list { limit = 10000 }) do
                local first, last = number_of(r.start_key, 0), number_of(r.end_key, $1)
                if last - first > 1 then pcall(admin.region.split, { key = ('r%05d'):format((first + last) / 2), wait_ms = 0 }) end
            end
        end)()" >/dev/null 2>&1
        sleep 0.5
    done
}

# grown NAME KEYS REGIONS
grown() {
    local alone
    start "$1" "$2"
    split_into "$3"
    sleep $((5 + $3 / 500)) # until the regions sleep
    alone=$(cost) || exit
    follow
    echo "$alone $(cost)" | awk -v name="$1" '{ print name ": the stores " $1 " us alone and " $3 " us followed, the follower " $4 " us" }'
    end_part
}

measure_growth() {
    grown plain "$keys" 1
    grown much-data $((10 * keys)) 1
    grown many-regions "$keys" "${REGIONS:-10000}"
}

if [ -z "$rate" ]; then
    start peak "$keys"
    read -r peak _ < <(each=10 puts)
    rate=$((peak / 2))
    echo "the peak is $peak puts a second; all measurements get $rate"
    end_part
fi
[ $# -gt 0 ] || set -- cpu delays growth
for part; do
    "measure_$part"
    end_part
done
