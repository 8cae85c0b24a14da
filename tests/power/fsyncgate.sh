#!/usr/bin/env bash
# Makes syncs of a store fail. At the first failure the store must stop and leave a panic mark (the file PANIC). It must
# refuse to start until an administrator accepts the mark, and must lose no acknowledged data.
#
#   tests/power/fsyncgate.sh       POWER_STORE, SYNC_FAILS: paths of the program power_store and of the LD_PRELOAD library
#
# Tests three failures:
#   log     The disk below the file system runs out of space while a log segment is written. The kernel drops the pages
#           that it could not write, so a second sync would succeed. The disk is a sparse ext4 image on a small tmpfs.
#   flush   the same during a flush of RocksDB
#   sync    the sync of a log batch returns EIO once (through LD_PRELOAD)
#
# Exits with 77 if nothing can be tested. Without root only `sync` runs, and a message says so.
set -uo pipefail
cd "$(dirname "$(realpath "$0")")/../.." || exit 2
for preset in release dev; do
    program=${POWER_STORE:-$PWD/build/$preset/bin/power_store}
    shim=${SYNC_FAILS:-$PWD/build/$preset/lib/libsync_fails.so}
    [ ! -x "$program" ] || break
done
[ -x "$program" ] || { echo "fsyncgate: no program at $program: run make build-all first" >&2; exit 2; }

dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-fsyncgate-XXXXXX")
ram=$dir/ram mount=$dir/mount image=$dir/ram/image
writer=''
loop=''
# Unmounts the file system and detaches its disk. power_on() does the reverse.
power_off() {
    ! mountpoint -q "$mount" || umount "$mount" || umount -l "$mount"
    [ -z "$loop" ] || losetup -d "$loop"
    loop=''
}
unmount_all() {
    power_off
    ! mountpoint -q "$ram" || umount "$ram" || umount -l "$ram"
}
clean_up() {
    [ -z "$writer" ] || { kill -9 "$writer"; wait "$writer"; } 2>/dev/null
    unmount_all 2>/dev/null
    rm -rf "$dir"
}
trap clean_up EXIT
trap 'exit 130' INT TERM
mkdir "$mount" "$ram"
fail() {
    echo "fsyncgate: $1"
    cat "$dir/writer.err" 2>/dev/null
    exit 1
}

# wait_until_failed NAME: waits until the writer ends by itself, for a minute at most. Its exit code must be 3: its
# store has failed.
wait_until_failed() {
    local i code
    for ((i = 0; i < 600; i++)); do
        kill -0 "$writer" 2>/dev/null || break
        sleep 0.1
    done
    [ $i -lt 600 ] || fail "$1: the store continues after the failure"
    wait "$writer"
    code=$?
    writer=''
    [ $code -eq 3 ] || fail "$1: the writer ended with $code, its store has not failed"
}

# check_failed_store NAME STORE: checks a failed store. It must have left a panic mark, and refuse to start because of
# it. With ACCEPT_PANIC=1 it must start with all acknowledged data, or report that it is damaged.
check_failed_store() {
    local result code
    [ -e "$2/PANIC" ] || fail "$1: no panic mark was left"
    "$program" check "$2" "$dir/acks" >/dev/null 2>"$dir/why"
    code=$?
    [ $code -eq 4 ] || fail "$1: it starts despite its panic mark ($code): $(cat "$dir/why")"
    if ! result=$(ACCEPT_PANIC=1 "$program" check "$2" "$dir/acks" 2>"$dir/why"); then
        # Pages of RocksDB's own files may be lost. Then the store is damaged, and must report that at every start:
        # if the second start created an empty store instead, all data would be lost.
        grep -q 'Corruption' "$dir/why" || fail "$1: $result $(cat "$dir/why")"
        ACCEPT_PANIC=1 "$program" check "$2" "$dir/acks" >/dev/null 2>"$dir/why" && fail "$1: reported as damaged only once"
        grep -q 'Corruption' "$dir/why" || fail "$1: damaged, then $(cat "$dir/why")"
        echo "fsyncgate: $1: stopped; marked; refused; the disk lost pages of the engine: refused as damaged, twice"
        return
    fi
    "$program" check "$2" "$dir/acks" >/dev/null 2>"$dir/why" || fail "$1: the second start fails: $(cat "$dir/why")"
    [ "$(stat -c %s "$dir/acks")" -gt 0 ] || fail "$1: void: nothing was acknowledged before"
    echo "fsyncgate: $1: stopped ($(tail -1 "$dir/writer.err" | sed 's/.*failed write: //' | cut -c1-150)); marked; refused; $result"
}

# Attaches the disk and mounts its file system. Limits each disk request to one page: the loop driver reports a partly
# written request as a success, and this disk must report every write that fails.
power_on() {
    loop=$(losetup -f --show "$image") && echo 4 >"/sys/block/${loop#/dev/}/queue/max_sectors_kb" &&
        mount "$loop" "$mount"
}

# Creates a file system of 200 MB in a sparse image on a tmpfs of 64 MB. Its metadata and journal are at the start of
# the image. dd rewrites these 8 MB to allocate them, so that only writes of file data can run out of space.
# Each flush takes an inode, so there must be more inodes than flushes fit on the tmpfs.
thin_disk() {
    mount -t tmpfs -o size=64m tmpfs "$ram" && truncate -s 200M "$image" &&
        mkfs.ext4 -q -F -b 4096 -J size=4 -N 8192 \
            -E packed_meta_blocks=1,lazy_itable_init=0,lazy_journal_init=0,nodiscard "$image" 2>/dev/null &&
        dd if="$image" of="$image" bs=1M count=8 conv=notrunc status=none &&
        power_on
}

# full_disk NAME FIRST LEFT_KB TEXT: writes to a store, and fills its disk until LEFT_KB are free. When the store has
# failed, checks it. FIRST (log or flush) is the kind of write that should fail first. TEXT is a part of the error that
# this write causes: if the store reports another error, returns 1.
full_disk() {
    local name=$1 first=$2 left=$3 free
    thin_disk || exit 2
    "$program" init "$mount/store" || exit 2
    "$program" write "$mount/store" 0 "$first" >"$dir/acks" 2>"$dir/writer.err" &
    writer=$!
    sleep 0.7
    sync -f "$mount"
    free=$(df --output=avail -k "$ram" | tail -1)
    head -c $((free - left))K /dev/zero >"$ram/ballast" 2>/dev/null
    wait_until_failed "$name"
    # unmounting drops the page cache, which still has the data that the disk has lost
    power_off
    rm "$ram/ballast"
    power_on || exit 2
    if [ ! -e "$mount/store/PANIC" ] && grep -q 'a compaction: No space left' "$dir/writer.err"; then
        # A failed compaction leaves no panic mark: its input files are intact.
        "$program" check "$mount/store" "$dir/acks" >/dev/null 2>"$dir/why" || fail "$name: $(cat "$dir/why")"
        unmount_all
        return 1
    fi
    check_failed_store "$name" "$mount/store"
    unmount_all
    grep -q "$4" "$dir/writer.err"
}

# repeat_full_disk NAME FIRST LEFT_KB TEXT: repeats full_disk until the write that FIRST names is the first to fail,
# at most ten times.
repeat_full_disk() {
    local try
    for try in {1..10}; do
        full_disk "$@" && return 0
        echo "fsyncgate: $1: another write failed first, repeating ($try)"
    done
    fail "$1: void: the intended write never failed first"
}

tried=0
why=''
if [ "$(id -u)" -ne 0 ]; then
    why='needs root, to mount a file system of its own'
elif ! command -v mkfs.ext4 >/dev/null; then
    why='mkfs.ext4 is missing (package e2fsprogs)'
elif ! thin_disk 2>"$dir/why"; then
    why="could not mount: $(head -1 "$dir/why")"
    unmount_all 2>/dev/null
else
    unmount_all
    repeat_full_disk 'log segment' log 2500 'could not make log segment'
    repeat_full_disk 'flush' flush 300 'RocksDB'
    tried=2
fi
[ -z "$why" ] || echo "SKIP: fsyncgate: the full disk: $why"

if [ -r "$shim" ]; then
    "$program" init "$dir/store" || exit 2
    SYNC_FAILS_PATH=.seg SYNC_FAILS_AT=500 LD_PRELOAD=$shim \
        ASAN_OPTIONS=verify_asan_link_order=0 "$program" write "$dir/store" 0 >"$dir/acks" 2>"$dir/writer.err" &
    writer=$!
    wait_until_failed 'log sync'
    check_failed_store 'log sync' "$dir/store"
    tried=$((tried + 1))
else
    echo "SKIP: fsyncgate: the sync of the log: $shim is missing"
fi
[ $tried -gt 0 ] || exit 77
echo "fsyncgate: $tried of 3 kinds of failing sync tested, each detected"
