# Mounts an ext4 of 400 MiB whose power can be cut, or exits with 77. Source this file with an empty folder as argument.
#
#   $mount                    where it is mounted
#   "$program" cut "$mount"   shuts it down without a flush; after `umount`, power_on mounts it again
#   disk_remove               call it before the folder is deleted
# shellcheck shell=bash
mount=$1/mount image=$1/image
disk_remove() { ! mountpoint -q "$mount" || umount "$mount" || umount -l "$mount"; }

for preset in release dev; do
    program=${POWER_STORE:-$PWD/build/$preset/bin/power_store}
    [ ! -x "$program" ] || break
done
[ -x "$program" ] || { echo "powercut: no program at $program: make build first" >&2; exit 2; }

skip() { echo "SKIP: powercut: $1"; exit 77; }
[ "$(id -u)" -eq 0 ] || skip "needs root, to mount a file system of its own"
command -v mkfs.ext4 >/dev/null || skip "mkfs.ext4 is missing (package e2fsprogs)"

mkdir "$mount"
{ truncate -s 400M "$image" && mkfs.ext4 -q -F "$image"; } || skip "could not make an ext4 image"
# commit=300: ext4 writes its journal only on a sync or after 300 s, so a power cut loses all writes without a sync.
power_on() { mount -o loop,commit=300 "$image" "$mount"; }
power_on 2>"$1/why" || skip "could not mount a loop device: $(head -1 "$1/why")"
# The kernel may not support a shutdown of ext4 without a flush: try it while the file system is empty.
"$program" cut "$mount" 2>"$1/why" || skip "$(head -1 "$1/why")"
{ umount "$mount" && power_on; } || exit 2
