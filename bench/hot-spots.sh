#!/usr/bin/env bash
# Shows on four real nodes with default parameters how hot spots dissolve: the first two cases of bench/scorecard.lua.
#
#   bench/hot-spots.sh [hot-regions|hot-range]...      default: both
#
# RATE (6000): reads per second. SECONDS_EACH (180): duration of a case.
set -uo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/../scripts/lib.sh"
need_program
export FLOTILLA_LIBRARY=${FLOTILLA_LIBRARY:-$(dirname "$flotilla")/../lib/libflotilla.so}
cases=("$@")
[ ${#cases[@]} -gt 0 ] || cases=(hot-regions hot-range)
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-hot-spots-XXXXXX")
trap 'cluster_kill_all; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM

for name in "${cases[@]}"; do
    printf '\n%s\n' "$name"
    cluster_run "$dir/$name" 4
    luajit "$(dirname "$0")/hot-spots.lua" "$name" "$FLOTILLA_ENDPOINT" "${RATE:-6000}" "${SECONDS_EACH:-180}" || die "$name failed"
    cluster_stop || die 'a node did not stop cleanly'
done
