#!/usr/bin/env bash
# Tests a completely full disk and the procedure of docs/reference/troubleshooting.md: without its spare space the node does not
# start; after its ballast file is removed it starts, serves reads and deletes, and refuses writes until there is space. Exits with 77 where
# the test cannot mount a file system.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
mount=$tmp/disk
clean_up() {
    if [ -n "$pid" ] && ! kill -0 "$pid" 2>/dev/null || ((failures > 0)); then
        echo "the end of the node's log:"
        tail -30 "$tmp/node/log"
    fi
    node_kill
    ! mountpoint -q "$mount" || umount "$mount" || umount -l "$mount"
}
skip() { echo "SKIP: full_disk: $1"; exit 77; }
[ "$(id -u)" -eq 0 ] || skip "needs root, to mount a file system of its own"
command -v mkfs.ext4 >/dev/null || skip "mkfs.ext4 is missing (package e2fsprogs)"

# The ballast file takes at most 1 % of the disk, so it has its full 64 MiB only on a disk of 6.4 GiB or more. The
# image is sparse: it needs only the space that is written.
mkdir "$mount"
{ truncate -s 7G "$tmp/image" && mkfs.ext4 -q -F -m 0 "$tmp/image"; } || skip "could not make an ext4 image"
mount -o loop "$tmp/image" "$mount" 2>"$tmp/why" || skip "could not mount a loop device: $(head -1 "$tmp/why")"
free() { df -B1 --output=avail "$mount" | tail -1 | tr -d ' '; }

# fill NAME: fills the disk with the files NAME and NAME.rest. fallocate reserves space without writing.
fill() {
    local size
    for size in 64M 4K; do
        while fallocate -o "$(stat -c %s "$1" 2>/dev/null || echo 0)" -l $size "$1" 2>/dev/null; do :; done
    done
    dd if=/dev/zero of="$1.rest" bs=512 2>/dev/null
}

# eventually CODE COMMAND...: repeats the command until it exits with CODE. A node checks its disk once a second.
eventually() {
    local want=$1 tries
    shift
    for ((tries = 0; tries < 300; tries++)); do
        "$@" >/dev/null 2>&1 </dev/null
        [ $? -ne "$want" ] || break
        kill -0 "$pid" 2>/dev/null || die "$about: the node has ended"
        sleep 0.1
    done
    run "$want" "$@"
}

# The data directory is on the mounted disk; the config and the log are not.
mkdir "$tmp/node"
ln -s "$mount/data" "$tmp/node/data"
mkdir "$mount/data"
case_of 'a disk with room'
port=$(free_port)
node_new "$tmp/node" "redis = { address = '127.0.0.1:$port' }," || die 'init failed'
node_start || die 'start failed'
checks=$((checks + 1))
[ "$(stat -c %s "$mount/data/BALLAST")" = 67108864 ] || failed 'there is no BALLAST of 64 MiB'
run 0 "$f" kv put keep this
run 0 "$f" kv put drop that
until_does test -e "$mount/data/wal/0000000000000003.seg" # the spare segments have taken their space

case_of 'a backup onto the disk of the store'
until_does fallocate -l "$(($(free) - 300000000))" "$mount/others"
run 3 "$f" backup create "$mount/backup"
errs 'backup aborted'
[ ! -e "$mount/backup" ] && [ ! -e "$mount/backup.partial" ] || failed 'a backup without room has left a file'
rm "$mount/others"
# The store refuses writes if less than 5 % of its disk is free. Now only a little more is free, so a backup onto this
# disk must be refused.
until_does fallocate -l "$(($(free) - 480000000))" "$mount/others"
eventually 0 "$f" kv put keep this # the node may still know the earlier free space
eventually 3 "$f" backup create "$mount/backup" # the cluster knows the new free space a few seconds later
errs 'is on the disk of store 1'
run 0 "$f" kv put keep this
rm "$mount/others"
run 0 "$f" backup create "$mount/backup"
run 0 rm "$mount/backup"

case_of 'deleted keys make room'
head -c 1000000 /dev/urandom >"$tmp/value"
for i in {1..30}; do "$f" kv put "large/$i" - <"$tmp/value"; done
run 0 "$f" store compact # so that the values are in files
reserve=$(($(df -B1 --output=size "$mount" | tail -1) / 20))
until_does fallocate -l "$(($(free) - reserve + 10000000))" "$mount/others"
eventually 3 "$f" kv put keep this
run 0 "$f" kv delete --prefix large/
eventually 0 "$f" kv put keep this
rm "$mount/others"

case_of 'a queue that is drained makes room'
run 0 "$f" namespace create redis --mode redis
for i in {1..30}; do redis-cli -p "$port" -x rpush jobs <"$tmp/value" >/dev/null; done
run 0 "$f" store compact
until_does fallocate -l "$(($(free) - reserve + 10000000))" "$mount/others"
eventually 3 "$f" kv put keep this
redis-cli -p "$port" -r 29 lpop jobs >/dev/null
run 0 redis-cli -p "$port" llen jobs
is 1
eventually 0 "$f" kv put keep this
rm "$mount/others"

case_of 'a full disk'
fill "$mount/others"
eventually 3 "$f" kv put more of-it
errs 'of the disk is free'
run 0 "$f" kv get keep
is this
run 0 node_stop # the final flush finds no space, which is not a failure
[ ! -e "$mount/data/PANIC" ] || failed "PANIC: $(cat "$mount/data/PANIC")"
fill "$mount/others-too"
node_start || die 'the start on a full disk has failed'
run 0 "$f" kv get keep
is this
run 0 node_stop
truncate -s +0 "$mount"/data/db/MANIFEST-* # frees what the node keeps for a start
sync -f "$mount"
fill "$mount/others-again"
[ "$(free)" -lt 8192 ] || die "void: $(free) bytes are still free"
run 1 timeout 60 "$f" start --config "$tmp/node/node.lua"
errs 'No space left on device'

case_of 'without the ballast'
run 0 rm "$mount/data/BALLAST"
node_start || die 'start failed'
run 0 "$f" kv get keep
is this
run 0 "$f" kv delete drop
eventually 3 "$f" kv put more of-it
sleep 4 # longer than tso.window_ms, so the node must save a new window of timestamps
run 0 "$f" tso
[ ! -e "$mount/data/BALLAST" ] || failed 'the ballast was created again and uses the free space'

case_of 'free space again'
rm "$mount"/others*
eventually 0 "$f" kv put more of-it
run 0 node_stop
node_start || die 'start failed'
checks=$((checks + 1))
[ "$(stat -c %s "$mount/data/BALLAST")" = 67108864 ] || failed 'the ballast was not created again'
run 0 "$f" kv get more
is of-it
run 1 "$f" kv get drop
run 0 node_stop

case_of 'a reserve that is smaller than the memtables'
{ umount "$mount" && mount -t tmpfs -o size=100m tmpfs "$mount" && mkdir "$mount/data"; } || die 'could not mount a tmpfs'
node_new "$tmp/node" "storage = { segment_bytes = '4MiB' }," || die 'init failed'
node_start || die 'start failed'
until_does "$f" namespace create jobs --mode txn
until_does "$f" -n jobs kv put keep this
# Random values do not compress, so the disk holds fewer than 200. Writes may also be refused until a flush has ended.
head -c 500000 /dev/urandom >"$tmp/value"
has_50_mb_free() { (($(free) > 50000000)); }
for ((stored = 0, refused = 0; refused < 5 || (stored < 110 && refused < 120); )); do
    if "$f" -n jobs kv put "mail/ready/$stored" - <"$tmp/value" &>/dev/null; then
        stored=$((stored + 1)) refused=0
        ((stored < 220)) || die 'the full disk refuses no write'
    else
        refused=$((refused + 1))
        sleep 0.5
    fi
done
run 1 has_50_mb_free
run 0 "$f" -n jobs kv get keep

case_of 'deleted keys of a txn namespace make room'
run 0 "$f" -n jobs kv delete --prefix mail/ready/
eventually 0 "$f" store compact
eventually 0 has_50_mb_free
eventually 0 "$f" -n jobs kv put more of-it
run 0 node_stop

case_of 'a new log segment leaves room for a flush'
{ rm -r "$mount"/data/* && mount -o remount,size=200m "$mount"; } || die 'could not enlarge the tmpfs'
node_new "$tmp/node" "storage = { segment_bytes = '32MiB' }," || die 'init failed'
node_start || die 'start failed'
head -c 1000000 /dev/urandom >"$tmp/value"
for i in {1..30}; do "$f" kv put "large/$i" - <"$tmp/value"; done # nearly a segment
run 0 "$f" store compact
run 0 fallocate -l "$(($(free) - 35000000))" "$mount/others" # a little more than a segment stays free
for i in {31..36}; do "$f" kv put "large/$i" - <"$tmp/value" 2>/dev/null; done
run 0 "$f" kv delete --prefix large/
eventually 0 has_50_mb_free
eventually 0 "$f" kv put more of-it
run 0 node_stop

# Without inodes a flush fails although the disk reports free space.
case_of 'a flush that fails'
{ rm -r "$mount"/data/* "$mount/others" && mount -o remount,nr_inodes=300 "$mount"; } || die 'could not limit the inodes'
node_new "$tmp/node" "storage = { segment_bytes = '4MiB' }," || die 'init failed'
node_start || die 'start failed'
fail_a_flush() {
    run 0 "$f" kv put keep "$1"
    run 0 "$f" kv put drop that
    for ((i = 0; i < 300; i++)); do touch "$mount/others$i" 2>/dev/null || break; done
    timeout 5 "$f" store compact &>/dev/null
    until_does says_paused
    run 0 "$f" kv delete drop
    run 0 "$f" kv get keep
    is "$1"
}
says_paused() { [[ $("$f" kv put more of-it 2>&1) == *'could not flush'* ]]; }
fail_a_flush this
rm "$mount"/others*
eventually 0 "$f" kv put more of-it
run 0 grep -q 'the store is reopened' "$tmp/node/log"
run 1 "$f" kv get drop

case_of 'a stop after a flush has failed'
fail_a_flush again
run 0 node_stop
rm "$mount"/others*
node_start || die 'start failed'
run 0 "$f" kv get keep
is again
run 1 "$f" kv get drop
run 0 node_stop

echo "full_disk.sh: $checks checks, $failures failed"
[ $failures -eq 0 ]
