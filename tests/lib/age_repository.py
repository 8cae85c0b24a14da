"""Gives a backup repository a past: days of change files up to now, and copies of its one backup among them.

    age_repository.py REPOSITORY BACKUP_KEY DAYS SECONDS_PER_FILE HOURS_PER_BACKUP

Prints the time of the first backup, in milliseconds. The first file of each half hour sets the key "k" to the start of
that half hour. The other files repeat that change, which costs a reader as much as a new one.
"""

import ctypes
import hashlib
import os
import pathlib
import sys
import time

STAMPS_PER_MS, FOLDER_MS, HOUR_MS = 65536, 1800000, 3600000
RAW_ROW, DEFAULT_NAMESPACE = 1, 1
sodium, zstd = ctypes.CDLL("libsodium.so.23"), ctypes.CDLL("libzstd.so.1")


class Keys:
    def __init__(self, path: pathlib.Path) -> None:
        lines = dict(line.split() for line in path.read_text().splitlines() if line[0] != "#")
        self.recipient = bytes.fromhex(lines["recipient"])
        seed = hashlib.blake2b(self.recipient, key=bytes.fromhex(lines["signing"]), digest_size=32).digest()
        self.secret = ctypes.create_string_buffer(64)
        sodium.crypto_sign_seed_keypair(ctypes.create_string_buffer(32), self.secret, seed)

    def sign(self, text: bytes) -> bytes:
        signature = ctypes.create_string_buffer(64)
        sodium.crypto_sign_detached(signature, None, text, ctypes.c_uint64(len(text)), self.secret)
        return signature.raw

    def seal(self, text: bytes) -> bytes:
        packed = ctypes.create_string_buffer(len(text) + 100)
        size = zstd.ZSTD_compress(packed, ctypes.c_size_t(len(packed)), text, ctypes.c_size_t(len(text)), 1)
        box = ctypes.create_string_buffer(size + 48)
        sodium.crypto_box_seal(box, packed, ctypes.c_uint64(size), self.recipient)
        return box.raw


def write(path: str, content: bytes, ms: int) -> None:
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644)
    os.write(fd, content)
    os.utime(fd, (ms // 1000, ms // 1000))
    os.close(fd)


def copy_backup(repository: pathlib.Path, keys: Keys, times: range) -> str:
    """Replaces the backup by copies of these times, and returns the mark of its cluster."""
    (manifest,) = repository.glob("0*.manifest")
    words = manifest.read_text().split()[1:]
    fields = dict(word.split("=") for word in words if not word.startswith(("sums=", "scrub=")))
    data = (repository / f"{manifest.stem}.data.0").read_bytes()
    for path in repository.glob(f"{manifest.stem}.*"):
        path.unlink()
    for number, ms in enumerate(times, 1):
        name = f"{number:08}-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime(ms // 1000))}-{number:08x}"
        fields.update(name=name, ms=str(ms), stamp=str(ms * STAMPS_PER_MS), clocks=f"{ms},{ms},{ms}")
        text = " ".join(f"{field}={value}" for field, value in fields.items())
        write(f"{repository}/{name}.data.0", data, ms)
        write(f"{repository}/{name}.manifest", f"\n{keys.sign(text.encode()).hex()} {text}\n".encode(), ms)
    return fields["marks"].split(",")[0]


def add_changes(repository: pathlib.Path, keys: Keys, mark: str, ends: range) -> None:
    chain, folder, body, digest = f"{mark}-0-{(ends[0] - ends.step) * STAMPS_PER_MS:020}", "", b"", b""
    for to_ms in ends:
        first_ms, from_ms = to_ms - to_ms % FOLDER_MS, to_ms - ends.step
        its_folder = f"changes/{first_ms * STAMPS_PER_MS:020}-{chain}"
        if its_folder != folder:
            folder, value, settings = its_folder, str(first_ms).encode(), keys.seal(b"")
            header = bytes([RAW_ROW, DEFAULT_NAMESPACE, len("k"), len(value), 0])
            row = (to_ms * STAMPS_PER_MS).to_bytes(8, "little") + header + b"k" + value
            body = f"1 {ends.step} {len(row)} {len(settings)}\n".encode() + settings + keys.seal(row)
            digest = hashlib.blake2b(body, digest_size=32).digest()
            (repository / folder).mkdir(parents=True)
        path = f"{folder}/{from_ms * STAMPS_PER_MS:020}-{to_ms * STAMPS_PER_MS:020}-{from_ms}-{to_ms}-{64 + len(body)}"
        write(f"{repository}/{path}", keys.sign(f"flotilla_changes {path} ".encode() + digest) + body, to_ms)
    (repository / "changes.exist").touch()


def main() -> None:
    repository, keys = pathlib.Path(sys.argv[1]), Keys(pathlib.Path(sys.argv[2]))
    days, seconds, hours = map(float, sys.argv[3:6])
    now_ms, step_ms = int(time.time()) * 1000, int(seconds * 1000)
    first_ms = now_ms - int(days * 24 * HOUR_MS)
    mark = copy_backup(repository, keys, range(first_ms, now_ms, int(hours * HOUR_MS)))
    add_changes(repository, keys, mark, range(first_ms + step_ms // 2, now_ms, step_ms))
    print(first_ms)


sodium.sodium_init()
main()
