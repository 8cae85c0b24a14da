"""Gives a backup repository a past: days of change files up to now, and copies of its one backup.

    age_repository.py REPOSITORY BACKUP_KEY DAYS SECONDS_PER_FILE HOURS_PER_BACKUP

Prints the time of the first backup, in milliseconds. The first file of each half hour sets the key
"k" to the start of that half hour. The other files repeat that change, which costs a reader as much
as a new one.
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


def digest_of(text: bytes, key: bytes = b"") -> bytes:
    return hashlib.blake2b(text, key=key, digest_size=32).digest()


class Keys:
    def __init__(self, path: pathlib.Path) -> None:
        lines = dict(line.split() for line in path.read_text().splitlines() if line[0] != "#")
        self.recipient = bytes.fromhex(lines["recipient"])
        seed = digest_of(self.recipient, bytes.fromhex(lines["signing"]))
        self.secret = ctypes.create_string_buffer(64)
        sodium.crypto_sign_seed_keypair(ctypes.create_string_buffer(32), self.secret, seed)

    def sign(self, text: bytes) -> bytes:
        signature = ctypes.create_string_buffer(64)
        sodium.crypto_sign_detached(signature, None, text, ctypes.c_uint64(len(text)), self.secret)
        return signature.raw

    def seal(self, text: bytes) -> bytes:
        packed = ctypes.create_string_buffer(len(text) + 100)
        room, length = ctypes.c_size_t(len(packed)), ctypes.c_size_t(len(text))
        size = zstd.ZSTD_compress(packed, room, text, length, 1)
        box = ctypes.create_string_buffer(size + 48)
        sodium.crypto_box_seal(box, packed, ctypes.c_uint64(size), self.recipient)
        return box.raw


def stamp(ms: int) -> str:
    return f"{ms * STAMPS_PER_MS:020}"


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
        name = time.strftime(f"{number:08}-%Y%m%dT%H%M%SZ-{number:08x}", time.gmtime(ms // 1000))
        fields.update(name=name, ms=str(ms), stamp=str(int(stamp(ms))), clocks=f"{ms},{ms},{ms}")
        text = " ".join(f"{field}={value}" for field, value in fields.items())
        write(f"{repository}/{name}.data.0", data, ms)
        line = f"\n{keys.sign(text.encode()).hex()} {text}\n"
        write(f"{repository}/{name}.manifest", line.encode(), ms)
    return fields["marks"].split(",")[0]


def add_changes(repository: pathlib.Path, keys: Keys, mark: str, ends: range) -> None:
    chain = f"{mark}-0-{stamp(ends[0] - ends.step)}"
    folder, body, digest = "", b"", b""
    for to_ms in ends:
        first_ms, from_ms = to_ms - to_ms % FOLDER_MS, to_ms - ends.step
        its_folder = f"changes/{stamp(first_ms)}-{chain}"
        if its_folder != folder:
            folder, value, settings = its_folder, str(first_ms).encode(), keys.seal(b"")
            header = bytes([RAW_ROW, DEFAULT_NAMESPACE, len("k"), len(value), 0])
            row = (to_ms * STAMPS_PER_MS).to_bytes(8, "little") + header + b"k" + value
            numbers = f"1 {ends.step} {len(row)} {len(settings)}\n"
            body = numbers.encode() + settings + keys.seal(row)
            digest = digest_of(body)
            (repository / folder).mkdir(parents=True)
        path = f"{folder}/{stamp(from_ms)}-{stamp(to_ms)}-{from_ms}-{to_ms}-{64 + len(body)}"
        signature = keys.sign(f"flotilla_changes {path} ".encode() + digest)
        write(f"{repository}/{path}", signature + body, to_ms)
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
