#!/usr/bin/env bash
# The restore of one namespace reads only its part of a backup, and verifies that: in a file, a chain and a repository.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

spoil() { printf 'spoiled!' | dd of="$1" bs=1 seek="$2" conv=notrunc status=none; }
noise() { head -c 4000000 /dev/urandom | base64 -w 4000 | awk '{ printf "{\"key_text\":\"n%d\",\"value_text\":\"%s\"}\n", NR, $0 }'; }
copies=0
# restores NAMESPACE ARGUMENT...: the copy has the rows that the namespace has now.
restores() {
    run 0 "$f" restore "${@:2}" --namespace "$1" --as copy-$((++copies))
    until_does "$f" -n copy-$copies kv scan --limit 1
    cmp <("$f" -n "$1" kv dump) <("$f" -n copy-$copies kv dump) || failed "the copy of $1 differs"
}

node_new "$tmp/node" 'storage = { ballast_bytes = 0 },' || die 'init failed'
node_start || die 'the node did not start'
for name in before small after; do until_does "$f" namespace create $name; done
noise >"$tmp/noise"
until_does "$f" -n before kv load "$tmp/noise"
until_does "$f" -n after kv load "$tmp/noise"
for key in a b c; do until_does "$f" -n small kv put $key "value of $key"; done
run 0 "$f" -n small kv cas versioned --expect 0 one
run 0 "$f" backup create "$tmp/full"
run 0 "$f" backup init "$tmp/vault" --keys "$tmp/keys"
run 0 "$f" backup run "$tmp/vault" --key "$tmp/keys/backup.key" --file-size 1MiB

case_of 'a pipe'
restores small <(cat "$tmp/full")

case_of 'corruption stops only the namespace that it hits, before anything is written'
spoil "$tmp/full" 1000000
spoil "$tmp"/vault/*.data.0 600000
run 1 "$f" backup verify "$tmp/full"
restores small "$tmp/full"
restores after "$tmp/vault" --key "$tmp/keys/restore.key"
run 1 "$f" restore "$tmp/full" --namespace before --as never && errs 'damaged'
run 1 "$f" restore "$tmp/vault" --key "$tmp/keys/restore.key" --namespace before --as never && errs 'its files were changed'
run 0 "$f" namespace list
case $out in *never*) failed 'a damaged backup has created a namespace' ;; esac

case_of 'chains'
run 0 "$f" backup create "$tmp/full"
run 0 "$f" backup run "$tmp/vault" --key "$tmp/keys/backup.key" --full
run 0 "$f" -n small kv delete a
run 0 "$f" -n small kv put b changed
until_does "$f" namespace create late
until_does "$f" -n late kv put k v
run 0 "$f" backup create "$tmp/next" --since "$tmp/full"
run 0 "$f" backup run "$tmp/vault" --key "$tmp/keys/backup.key"
cp "$tmp/full" "$tmp/intact"
run 0 "$f" backup verify "$tmp/intact" "$tmp/next"
spoil "$tmp/full" 1000000
restores small "$tmp/full" "$tmp/next"
restores late "$tmp/full" "$tmp/next"
restores small "$tmp/vault" --key "$tmp/keys/restore.key"

# forge FILE STATEMENT: changes `data` in the last block, and gives that block a right CRC. The last entry of the index,
# which is that of "late" with one extent, begins at `entry`.
forge() {
    python3 - "$@" <<'EOF'
import struct, sys
data = bytearray(open(sys.argv[1], "rb").read())
end = len(data) - struct.unpack_from("<I", data, len(data) - 12)[0]
entry, frame = len(data) - 16 - 20 - 17, data.index(b"\x50\x2a\x4d\x18", end)
exec(sys.argv[2])
struct.pack_into("<I", data, frame + 4, len(data) - frame - 8)
struct.pack_into("<I", data, len(data) - 12, len(data) - end)
struct.pack_into("<QI", data, end + 24, len(data) - end - 36, 0)
crc = 0xFFFFFFFF
for byte in data[end:]:
    crc ^= byte
    for _ in range(8):
        crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
struct.pack_into("<I", data, end + 32, crc ^ 0xFFFFFFFF)
open(sys.argv[1], "wb").write(data)
EOF
}

case_of 'a wrong checksum of the namespace, in a block whose CRC is right'
forge "$tmp/next" 'data[entry] ^= 1'
run 1 "$f" restore "$tmp/full" "$tmp/next" --namespace late --as never && errs 'do not match their checksum'
run 1 "$f" backup verify "$tmp/intact" "$tmp/next" && errs 'its index does not match'

case_of 'an index that calls the namespace empty'
forge "$tmp/next" 'data[entry:-16] = bytes(17)'
run 1 "$f" restore "$tmp/full" "$tmp/next" --namespace late --as never && errs 'its index leads to 0 of the 1 rows'
run 1 "$f" backup verify "$tmp/next" && errs 'its index does not match'

case_of 'a wrong index in a full backup fails only the commands that use it'
run 0 "$f" backup create "$tmp/last"
run 0 "$f" backup verify "$tmp/last"
forge "$tmp/last" 'data[entry] ^= 1'
run 1 "$f" backup verify "$tmp/last" && errs 'its index does not match'
run 0 "$f" backup create "$tmp/later" --since "$tmp/last"
finish
