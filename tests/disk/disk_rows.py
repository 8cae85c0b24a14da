"""The rows of a namespace, and what the cluster has promised about them."""

import contextlib
import math
import time
from collections.abc import Iterator
from random import Random
from typing import Any

import flotilla
import redis
from disk_draw import MIB, Draw
from waiting import Failure, require

REQUEST_SECONDS = 20
SMALL_KEY_BYTES = 8


def batch_length(row_bytes: int) -> int:
    """A batch must fit into the smallest segment of the log."""
    return min(max(1, 900_000 // row_bytes), 1000)


class Rows:
    """A key has one value for good: a part of `noise`, which does not compress."""

    def __init__(self, draw: Draw, db: flotilla.Client, random: Random) -> None:
        self.draw, self.db, self.random = draw, db, random
        self.noise = random.randbytes(2 * MIB)
        self.row_bytes = draw.key_bytes + draw.value_bytes
        self.batch_rows = batch_length(self.row_bytes)
        self.drawn = 0
        self.unsent: list[bytes] = []  # the next batch, or its keys that were not acknowledged
        self.stored: dict[bytes, float] = {}  # acknowledged keys, with their earliest expiry
        self.doubtful = set[bytes]()  # may exist or not

    def value(self, key: bytes) -> bytes:
        start = hash(key) % MIB
        length = self.draw.value_bytes if len(key) > SMALL_KEY_BYTES else 1
        return self.noise[start:start + length]

    def new_key(self) -> bytes:
        self.drawn += 1
        counter = self.drawn.to_bytes(4, "big") if self.draw.ascending else b""
        return counter + self.random.randbytes(self.draw.key_bytes - len(counter))

    def write(self, keys: list[bytes], ttl: float | None) -> Iterator[bytes]:
        """Yields the acknowledged keys, and then raises the first error."""
        batch = self.db.batch()
        for key in keys:
            batch.put(key, self.value(key), ttl=ttl)
        try:
            batch.commit()
        finally:
            yield from (key for key, result in zip(keys, batch.results) if isinstance(result, int))

    def remove(self, keys: list[bytes], as_range: bool) -> None:
        if as_range:
            self.db.delete_range(b"", start=keys[0], end=keys[-1] + b"\0")
        else:
            with self.db.batch() as batch:
                for key in keys:
                    batch.delete(key)

    def scan(self, may_write: bool) -> Iterator[tuple[bytes, bytes]]:
        return self.db.scan()

    def get(self, key: bytes) -> bytes | None:
        return self.db.get(key)

    def put(self, expiry: float = math.inf) -> None:
        """Sends one batch, and raises its first error."""
        keys = self.unsent or [self.new_key() for _ in range(self.batch_rows)]
        try:
            for key in self.write(keys, None if expiry == math.inf else expiry - time.time()):
                self.stored[key] = expiry
                self.doubtful.discard(key)
        finally:
            self.unsent = [key for key in keys if key not in self.stored]
            self.doubtful.update(self.unsent)

    def put_small(self, count: int) -> None:
        """These rows stay doubtful, because ranges are deleted without regard to them."""
        keys = [self.random.randbytes(SMALL_KEY_BYTES) for _ in range(count)]
        self.doubtful.update(keys)
        list(self.write(keys, None))

    def delete(self, keys: list[bytes], as_range: bool) -> None:
        """For a range, `keys` are all stored ones in it, in order."""
        for key in keys:
            self.stored.pop(key, None)
        self.doubtful.update(keys)
        self.remove(keys, as_range)
        self.doubtful.difference_update(keys)

    def check(self, may_write: bool) -> set[bytes]:
        """Reads all rows, and returns the stored keys that have expired."""
        missing = set(self.stored)
        for key, value in self.scan(may_write):
            if key not in self.stored and key not in self.doubtful:
                raise Failure(f"a deleted key is back: {key[:16].hex()}")
            if value != self.value(key):
                raise Failure(f"a write is lost: {key[:16].hex()} has a wrong value")
            missing.discard(key)
        now = time.time()
        lost = [key for key in missing if self.stored[key] > now]
        require(not lost, f"a write is lost: {len(lost)} of {len(self.stored)} keys are missing")
        return missing

    def check_lasting(self) -> None:
        """Reads some of the keys that never expire, one by one."""
        keys = [key for key, expiry in self.stored.items() if expiry == math.inf]
        for key in keys[::1 + len(keys) // 100]:
            require(self.get(key) == self.value(key), f"a write is lost: {key[:16].hex()}")


class RedisRows(Rows):
    """Strings in a namespace of the mode redis. Its errors become those of the other modes."""

    def __init__(self, draw: Draw, db: flotilla.Client, random: Random, urls: list[str]) -> None:
        super().__init__(draw, db, random)
        self.clients = [redis.from_url(url, socket_timeout=REQUEST_SECONDS) for url in urls]

    @contextlib.contextmanager
    def client(self) -> Iterator[Any]:
        try:
            yield self.clients[0]
        except redis.RedisError as cause:
            self.clients.append(self.clients.pop(0))
            error = flotilla.Error(str(cause)[-300:])
            error.code = "DISK_FULL" if "disk is nearly full" in str(cause) else error.code
            raise error from None

    def write(self, keys: list[bytes], ttl: float | None) -> Iterator[bytes]:
        with self.client() as client:
            pipeline = client.pipeline(transaction=False)
            for key in keys:
                pipeline.set(key, self.value(key), px=ttl and math.ceil(ttl * 1000))
            results = pipeline.execute(raise_on_error=False)
            yield from (key for key, result in zip(keys, results) if result is True)
            for result in results:
                if result is not True:
                    raise result

    def remove(self, keys: list[bytes], as_range: bool) -> None:
        with self.client() as client:
            for start in range(0, len(keys), 200):
                self.remove_together(client, keys[start:start + 200])

    def remove_together(self, client: Any, keys: list[bytes]) -> None:
        """Follows the advice of the error, if the keys have more values than one step may lock."""
        try:
            client.delete(*keys)
        except redis.ResponseError as error:
            if "fewer keys at a time" not in str(error) or len(keys) * self.row_bytes < 4 * MIB:
                raise
            self.remove_together(client, keys[:len(keys) // 2])
            self.remove_together(client, keys[len(keys) // 2:])

    def get(self, key: bytes) -> bytes | None:
        with self.client() as client:
            value: bytes | None = client.get(key)
            return value

    def scan(self, may_write: bool) -> Iterator[tuple[bytes, bytes]]:
        """SCAN stores its cursors."""
        with self.client() as client:
            keys = list(client.scan_iter(count=500) if may_write else self.stored)
            step = self.batch_rows
            for some in (keys[start:start + step] for start in range(0, len(keys), step)):
                yield from (row for row in zip(some, client.mget(some)) if row[1] is not None)
