#!/usr/bin/env bash
# Measures the commands for repositories on a young and an old one, each with a change file every 3 s and a backup a day.
# Prints seconds, CPU seconds with those of child processes, and the peak memory of the largest process.
#
#   DAYS='1 30' AGAINST=0.7 bench/month.sh      AGAINST is optional: also that release. A day takes 113 MiB in TMPDIR
#
# The standby and `backup follow` run for 15 s without any writes. Repositories older than VERIFY_DAYS are not verified.
# shellcheck disable=SC2119 # node_start needs no arguments
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
need_program
declare -A programs=([today]=$flotilla)
if [ -n "${AGAINST:-}" ]; then
    build_released "$AGAINST"
    programs[$AGAINST]=$released
fi
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
trap 'node_kill; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM
repo=$dir/repository
export FLOTILLA_BACKUP_KEY=$dir/restore.key

new_node() {
    node_kill
    rm -rf "$dir/node"
    node_new "$dir/node" "storage = { ballast_bytes = 0, segment_bytes = '4MiB' }," || die 'no node'
    node_start || die 'the node does not start'
    for _ in {1..100}; do "$flotilla" store list >/dev/null 2>&1 && return; sleep 0.2; done
    die 'the node does not serve'
}

# measure TITLE COMMAND...
measure() {
    /usr/bin/time -o "$dir/time" -f '%e %U %S %M' "${@:2}" >"$dir/log" 2>&1
    [[ $? = @(0|124) ]] || die "$1 has failed: $(tail -3 "$dir/log")"
    tail -1 "$dir/time" | awk -v title="$(printf '%-6s %4s  %-44s' "$name" "$days" "$1")" \
        '{ printf "%s %8.2f %8.2f %8.0f\n", title, $1, $2 + $3, $4 / 1024 }'
}

# after MINUTES: the time since the first backup
after() { date -u -d "@$((first_ms / 1000 + $1 * 60))" +%FT%TZ; }

printf '%-6s %4s  %-44s %8s %8s %8s\n' '' days command seconds CPU MiB
for days in ${DAYS:-1 30}; do
    rm -rf "$repo"
    new_node
    { "$flotilla" backup init "$repo" --keys "$dir" && "$flotilla" backup run "$repo"; } 2>"$dir/log" || die "$(<"$dir/log")"
    first_ms=$(python3 tests/lib/age_repository.py "$repo" "$dir/backup.key" "$days" 3 24) || die 'no repository'
    for name in ${AGAINST:-} today; do
        program=${programs[$name]}
        measure 'restore, 10 minutes after the first backup' "$program" restore "$repo" --at "$(after 10)" -n default --as "a-${name/./-}"
        measure 'restore, a day after the last backup' "$program" restore "$repo" -n default --as "b-${name/./-}"
        measure 'backup list' "$program" backup list "$repo"
    done
    measure 'backup changes, the first hour' "$program" backup changes "$repo" k --since "$(after 0)" --until "$(after 60)"
    ((days > ${VERIFY_DAYS:-30})) || measure 'backup verify' "$program" backup verify "$repo"
    measure 'backup run' "$program" backup run "$repo"
    for name in ${AGAINST:-} today; do
        measure 'backup follow' timeout 15 "${programs[$name]}" backup follow "$repo"
    done
    for name in ${AGAINST:-} today; do
        new_node
        measure 'restore --follow' timeout 15 "${programs[$name]}" restore "$repo" --follow
    done
    measure 'backup prune --keep 1h' "$program" backup prune "$repo" --keep 1h
done
