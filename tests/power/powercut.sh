#!/usr/bin/env bash
# Tests power cuts on a real file system. In each round several threads write to a store (RocksDB and the log) on a
# loop-mounted ext4. Then ext4 is shut down without a flush, as in a power cut, and mounted again. The store must still
# have what it acknowledged in all rounds so far. The acknowledgements are recorded outside this file system.
#
#   tests/power/powercut.sh [ROUNDS [SEED]]      default: 2 rounds, seed 1
#
# The seed determines when the power is cut. Every third cut may come as early as 20 ms after the store's start, while
# it still recovers from the previous cut. POWER_STORE: path of the program power_store. TMPDIR: folder of the disk
# image. Exits with 77 if this machine cannot run the test.
set -uo pipefail
cd "$(dirname "$(realpath "$0")")/../.." || exit 2
rounds=${1:-2}
RANDOM=${2:-1}
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-powercut-XXXXXX")
writer=''
clean_up() {
    [ -z "$writer" ] || { kill -9 "$writer"; wait "$writer"; } 2>/dev/null
    disk_remove
    rm -rf "$dir"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# shellcheck source=disk-lib.sh
. tests/power/disk-lib.sh "$dir"

# cut ROUND SECONDS: writes for SECONDS, cuts the power, and mounts again.
cut() {
    "$program" write "$mount/store" "$1" >"$dir/acks.$1" 2>"$dir/writer.err" &
    writer=$!
    sleep "$2"
    "$program" cut "$mount" || exit 2
    kill -9 "$writer" 2>/dev/null
    wait "$writer" 2>/dev/null
    writer=''
    { umount "$mount" && power_on; } || { echo "powercut: the file system does not come back"; exit 2; }
}

"$program" init "$mount/store" || exit 2
acks=()
for ((round = 0; round < rounds; round++)); do
    min_ms=400
    [ $((round % 3)) -ne 2 ] || min_ms=20
    cut $round "$(printf '0.%03d' $((min_ms + RANDOM % 500)))"
    acks+=("$dir/acks.$round")
    result=$("$program" check "$mount/store" "${acks[@]}" 2>"$dir/why") || {
        echo "powercut: round $round: $result"
        cat "$dir/why" "$dir/writer.err"
        exit 1
    }
    # an acknowledgement has 16 bytes (struct ack in power_store.c)
    echo "powercut: round $round: $(($(stat -c %s "$dir/acks.$round") / 16)) acknowledged in it; all so far: $result"
    # The check has opened the store, which replayed its log. After every second round, cut the power at this point too.
    [ $((round % 2)) -eq 0 ] || { "$program" cut "$mount" && umount "$mount" && power_on; } || exit 2
done
total=0
for file in "${acks[@]}"; do total=$((total + $(stat -c %s "$file") / 16)); done
[ $total -gt 0 ] || { echo "powercut: void: nothing was acknowledged in $rounds rounds"; exit 1; }
echo "powercut: $rounds power cuts, $total acknowledged operations, none lost"
