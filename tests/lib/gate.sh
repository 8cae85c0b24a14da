# Functions for the release gates (gate-*.sh): they run a cluster, write rows, and check every row afterwards. Source
# this file.
#
#   gate_begin N                 starts a cluster of N nodes in a temporary folder
#   gate_write NAME              writes 3000 rows NAME/... in parts, and repeats each part until it is acknowledged
#   gate_read NAME               exits the script unless the rows NAME/... are exactly those of gate_write
#   gate_until TEXT COMMAND...   repeats the command until it succeeds; after half a minute prints TEXT and exits
#   gate_is_healthy              succeeds if every region has its replicas
#   gate_end                     stops every node, which must exit cleanly; prints the duration
set -uo pipefail
# shellcheck source=../../scripts/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../scripts/lib.sh"
need_program
gate_began=$SECONDS gate_dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-gate-XXXXXX")
gate_config="storage = { ballast_bytes = 0, segment_bytes = '4MiB' }, policy = { interval_ms = 500 },"
gate_leave() {
    local jobs
    cluster_kill_all
    readarray -t jobs < <(jobs -p) # clients that still run after a failure
    [ ${#jobs[@]} -eq 0 ] || kill "${jobs[@]}" 2>/dev/null
    rm -rf "$gate_dir"
}
trap gate_leave EXIT
trap 'exit 130' INT TERM

gate_begin() { cluster_run "$gate_dir" "$1" "$gate_config"; }

gate_rows() { awk -v p="$1/" 'BEGIN { for (i = 0; i < 3000; i++) printf "%s%05d\tvalue %d of %s\n", p, i, i * i, p }'; }

gate_write() {
    local part tries
    mkdir -p "$gate_dir/$1"
    gate_rows "$1" | sed 's/\(.*\)\t\(.*\)/{"key_text":"\1","value_text":"\2"}/' | split -l 300 - "$gate_dir/$1/"
    for part in "$gate_dir/$1"/*; do
        for ((tries = 0; tries < 100; tries++)); do
            "$flotilla" kv load "$part" 2>"$gate_dir/$1.err" && continue 2
            sleep 0.1 # a node was killed before it responded: write the part again
        done
        die "some rows of $1 were never acknowledged: $(cat "$gate_dir/$1.err")"
    done
}

gate_read() { # "0" follows "/" in ASCII, so this range has all keys that begin with NAME/
    "$flotilla" kv scan --from "$1/" --to "${1}0" --limit 10000 -o raw >"$gate_dir/have" || die "cannot read $1"
    cmp -s "$gate_dir/have" <(gate_rows "$1") ||
        die "the rows of $1 differ from what was written: $(diff "$gate_dir/have" <(gate_rows "$1") | head -3)"
}

gate_until() {
    local what=$1 tries began=$SECONDS
    shift
    for ((tries = 0; tries < 150 && SECONDS - began < 180; tries++)); do
        "$@" >"$gate_dir/said" 2>&1 && return
        sleep 0.2
    done
    die "after $((SECONDS - began)) s still not: $what; $(cat "$gate_dir/said")"
}

gate_is_healthy() { "$flotilla" region check -o json | grep -q '"ok": true'; }

gate_end() {
    cluster_stop || die 'a node did not exit cleanly'
    echo "$(basename "$0" .sh): passed in $((SECONDS - gate_began)) s"
}
