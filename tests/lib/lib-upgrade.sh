# Functions for the gates that upgrade a cluster of the released version (gate-upgrade*.sh). Source this file.
# Afterwards $current is the program of this version, and $current_version its cluster version. A failure keeps the
# logs and the data of the nodes.
#
#   replace PROGRAM NODE NAME    restarts a node with another program, while clients work and regions change
#   upgrade_compare_replicas     exits the script unless the replicas of every region have the same rows
#   upgrade_check_logs FILE...   exits the script if a log has an error
# shellcheck shell=bash disable=SC2034 # the gates use $current
# shellcheck source=gate.sh
. "$(dirname "${BASH_SOURCE[0]}")/gate.sh"
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
current=$flotilla
current_version=$(storage_version) || die 'store.h has no STORAGE_VERSION'
export FLOTILLA_LIBRARY=${FLOTILLA_LIBRARY:-$root/build/release/lib/libflotilla.so}
[ -r "$FLOTILLA_LIBRARY" ] || die "there is no $FLOTILLA_LIBRARY: run make build first (or set FLOTILLA_LIBRARY)"

upgrade_leave() {
    if [ $? -eq 1 ] && ! rmdir "$gate_dir" 2>/dev/null; then
        echo "$(basename "$0"): logs and data are in $gate_dir" >&2
        gate_dir='' # so that gate_leave does not delete it
    fi
    gate_leave
}
trap upgrade_leave EXIT

upgrade_check_logs() { ! grep -H 'level=error' "$@" || die 'a node reports an error'; }

# The stores compare their replicas only once a day, so the gates read the replicas themselves.
upgrade_compare_replicas() {
    local said ends=$((SECONDS + 60))
    while true; do
        said=$(luajit "$root/tests/lib/compare-replicas.lua" "$FLOTILLA_ENDPOINT" 2>&1) && break
        (($? == 3 && SECONDS < ends)) || die "$said"
        sleep 0.5
    done
    echo "$said"
}

# region ARGUMENT...: runs `flotilla region` as a job, because the shell runs no trap during a foreground command.
region() {
    "$flotilla" region "$@" &
    wait $!
}

# change_regions NAME: splits regions at keys NAME/..., and moves and merges them. Each command may fail. Run it in the
# background: SIGTERM ends it, and the command that is running.
change_regions() {
    local i id
    trap 'kill $(jobs -p) 2>/dev/null; wait; exit' TERM
    # This split keeps the keys of the steady client out of the right halves of merges. A right half accepts no writes
    # until its merge ends, which takes seconds if one of its stores is restarted meanwhile.
    region split "${1}0" >/dev/null 2>&1
    for ((i = 0; ; i++)); do
        # Both halves of a split have the same stores and the same leader, so they can be merged.
        region split -o json "$1/$(printf %05d $((i * 37 % 3000)))" >"$gate_dir/split"
        [ $((i % 2)) -eq 1 ] || region merge "$(sed -n 's/.*"region": *\([0-9]*\).*/\1/p' "$gate_dir/split")"
        id=$("$flotilla" region list -o raw | awk -F'\t' '{ print $3 }' | shuf -n 1)
        region transfer-leader "$id" $((i % 3 + 1))
        region move "$id" $((i % 3 + 1)) 4
    done >/dev/null 2>&1
}

# replace PROGRAM NODE NAME: stops the node cleanly and starts PROGRAM on its data. Meanwhile regions change, the rows
# NAME/... are written, and steady-client.lua runs. Exits if this client sees an error or a long pause.
pause_max_ms=${PAUSE_MAX_MS:-1000}
replace() {
    local node=$2 name=$3 writer changer steady code
    rm -f "$gate_dir/stop"
    luajit "$root/tests/lib/steady-client.lua" "$FLOTILLA_ENDPOINT" 120 "$gate_dir/stop" >"$gate_dir/steady" 2>&1 &
    steady=$!
    gate_write "$name" &
    writer=$!
    flotilla=$1
    change_regions "$name" &
    changer=$!
    sleep 1
    kill -TERM "${cluster_pids[node]}"
    wait "${cluster_pids[node]}" || die "node $node did not stop cleanly"
    cluster_start "$node" || die "node $node does not start with $1"
    wait $writer || exit 1
    touch "$gate_dir/stop"
    wait $steady
    code=$?
    kill $changer 2>/dev/null
    wait $changer 2>/dev/null
    echo "$name, node $node: $(cat "$gate_dir/steady")"
    [ $code -eq 0 ] || die 'a request of the client has failed'
    [ "$(sed -n 's/.*longest pause \([0-9]*\) ms.*/\1/p' "$gate_dir/steady")" -le "$pause_max_ms" ] ||
        die "a request has waited longer than $pause_max_ms ms"
}
