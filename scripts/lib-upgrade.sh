# Functions for the gates that upgrade a cluster of the released version (gate-upgrade*.sh). Source this file.
# Afterwards $current is the program of this version, and a failure keeps the logs and the data of the nodes.
#
#   upgrade_compare_replicas     exits the script unless the replicas of every region have the same rows
#   upgrade_check_logs FILE...   exits the script if a log has an error, except for $upgrade_misplaced_keys
# shellcheck source=gate.sh
. "$(dirname "${BASH_SOURCE[0]}")/gate.sh"
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
current=$flotilla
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

# A released leader can propose such entries when a region is split under load, and this version must apply them as the
# released one does. So the line is only printed. If the entries have done harm, the checks of the rows fail.
upgrade_misplaced_keys='log entries have changed keys of another region'

upgrade_check_logs() {
    grep -H "$upgrade_misplaced_keys" "$@"
    ! grep -H 'level=error' "$@" | grep -v "$upgrade_misplaced_keys" || die 'a node reports an error'
}

# The stores compare their replicas only once a day, so the gates read the replicas themselves.
upgrade_compare_replicas() {
    local said ends=$((SECONDS + 60))
    while true; do
        said=$(luajit "$root/scripts/compare-replicas.lua" "$FLOTILLA_ENDPOINT" 2>&1) && break
        [ $? -eq 3 ] && [ $SECONDS -lt $ends ] || die "$said"
        sleep 0.5
    done
    echo "$said"
}
