#!/usr/bin/env bash
# Executes the steps for encryption at rest of docs/guides/production.md, on an ext4 image of its own. Exits with 77
# where the kernel or the user's permissions do not allow that.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
need_program
skip() { echo "SKIP: encryption at rest: $1"; exit 77; }
[ "$(id -u)" -eq 0 ] || skip 'needs root, to mount a file system of its own'
command -v mkfs.ext4 >/dev/null || skip 'mkfs.ext4 is missing (package e2fsprogs)'
command -v fscrypt >/dev/null || skip 'fscrypt is missing (package fscrypt)'
grep -q FSCRYPT_ROOT_MNT "$(command -v fscrypt)" || skip 'this fscrypt cannot keep its files out of / and /etc'

# With a mount namespace, the mounts and the loop device disappear even if the test is killed.
if [ "${1:-}" != unshared ]; then
    unshare --mount true || skip 'could not create a mount namespace'
    exec unshare --mount tests/guides/production_tutorial.sh unshared
fi
# shellcheck source=../lib/tutorial-lib.sh
. tests/lib/tutorial-lib.sh

# `fscrypt setup` would otherwise create /etc/fscrypt.conf and /.fscrypt.
export FSCRYPT_CONF=$work/fscrypt.conf FSCRYPT_ROOT_MNT=$work/root
export DISK=$work/disk KEY=$work/key DEVICE=$work/disk.img
trap 'jobs -rp | xargs -r kill 2>/dev/null; wait; umount -ql "$DISK" "$FSCRYPT_ROOT_MNT"; rm -rf "$work"' EXIT
for name in root disk; do
    { mkdir $name && truncate -s 256M $name.img && mkfs.ext4 -q -b 4096 $name.img; } || die 'could not make an image'
    mount -o loop $name.img $name 2>why || skip "could not mount a loop device: $(head -1 why)"
done
[ -e /sys/fs/ext4/features/encryption ] || skip 'the kernel lacks CONFIG_FS_ENCRYPTION'

# Saves seconds of CPU time on calibrating the hash of passphrases, which the guide does not use.
fscrypt() {
    [ "$*" != "setup --quiet" ] || set -- "$@" --time=1ms
    command fscrypt "$@"
}

run_tutorial docs/guides/production.md 10

# The guide ends with an empty encrypted directory. A store in it must leave neither a row nor the CA's key readable
# in the image. A file beside it shows that the search finds unencrypted text.
sed -i 's|/data/trial|/data|' trial.lua
{ flotilla init --config trial.lua && start_node && flotilla kv put card/1 TOP-SECRET && node_stop; } ||
    die 'the encrypted directory does not work as data_dir'
flotilla cert authority "$DISK/data/tls" || die 'could not create a CA'
echo NOT-ENCRYPTED >"$DISK/control"
secrets=(TOP-SECRET 'PRIVATE KEY')
for secret in "${secrets[@]}"; do grep -rqF "$secret" "$DISK/data" || die "the store lacks \"$secret\""; done
umount "$DISK" || die 'could not unmount the image'
grep -qF NOT-ENCRYPTED disk.img || die 'the image lacks the unencrypted file'
for secret in "${secrets[@]}"; do ! grep -qF "$secret" disk.img || die "\"$secret\" is readable in the image"; done
echo "ok: $blocks blocks of the tutorial"
