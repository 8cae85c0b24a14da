"""Reads of many keys as they were at one moment."""

from collections.abc import Iterable
from datetime import datetime

from . import _c
from ._c import lib
from ._convert import Data, c_bytes, c_range, integer, milliseconds
from ._engine import Steps
from ._handle import Scope
from ._keys import read_many, read_versioned
from ._thread import blocking, forwarded, returning
from .scan import (
    ROWS, VERSIONED_ROWS, Row, Rows, VersionedRow, iterate_rows, iterate_versioned_rows,
)

_STAMPS_PER_MS = 1 << 16


class AsyncSnapshot:
    """A namespace as it was at `stamp`. It holds nothing, so `async with` is optional.

    A read always gives the same result, or SnapshotExpired once the stamp has left the history.
    """

    def __init__(self, scope: Scope, stamp: int) -> None:
        self._scope, self.stamp = scope, stamp

    async def __aenter__(self) -> "AsyncSnapshot":
        return self

    async def __aexit__(self, *_: object) -> None:
        pass

    async def get(self, key: Data) -> bytes | None:
        return (await self.cas_get(key))[0]

    async def cas_get(self, key: Data) -> tuple[bytes | None, int]:
        """Returns the value and its version, which is 0 if the key was absent."""
        op = _c.Op(_c.OP_SNAPSHOT_GET, self._scope.ns, c_bytes("key", key), expected=self.stamp)
        return await self._scope.run(read_versioned(op))

    async def get_many(self, keys: Iterable[Data]) -> list[bytes | None]:
        return await read_many(self._scope, _c.OP_SNAPSHOT_GET, keys, self.stamp)

    def scan(self, prefix: Data = b"", *, start: Data = b"", end: Data | None = None,
             limit: int | None = None, reverse: bool = False, keys_only: bool = False) -> Rows[Row]:
        return Rows(self._scope, ROWS, limit, lib.flotilla_snapshot_scan, self.stamp,
                    c_range(prefix, start, end, limit, keys_only), reverse)

    def cas_scan(self, prefix: Data = b"", *, start: Data = b"", end: Data | None = None,
                 limit: int | None = None, reverse: bool = False,
                 keys_only: bool = False) -> Rows[VersionedRow]:
        return Rows(self._scope, VERSIONED_ROWS, limit, lib.flotilla_snapshot_scan, self.stamp,
                    c_range(prefix, start, end, limit, keys_only), reverse)


class Snapshot:
    """A namespace as it was at `stamp`. It holds nothing, so `with` is optional.

    A read always gives the same result, or SnapshotExpired once the stamp has left the history.
    """

    def __init__(self, snapshot: AsyncSnapshot) -> None:
        self._async, self.stamp = snapshot, snapshot.stamp

    def __enter__(self) -> "Snapshot":
        return self

    def __exit__(self, *_: object) -> None:
        pass

    get = blocking(AsyncSnapshot.get)
    cas_get = blocking(AsyncSnapshot.cas_get)
    get_many = blocking(AsyncSnapshot.get_many)
    scan = returning(iterate_rows, forwarded(AsyncSnapshot.scan))
    cas_scan = returning(iterate_versioned_rows, forwarded(AsyncSnapshot.cas_scan))


def take_stamp(ns: int, at: int | datetime | None, ago: float | None) -> Steps[int]:
    if at is not None and ago is not None:
        raise TypeError("snapshot() takes either at or ago")
    if isinstance(at, datetime):
        if at.utcoffset() is None and at.astimezone().utcoffset():
            raise ValueError("at has no time zone, and this machine is not on UTC: use "
                             "at.astimezone() for local time, or at.replace(tzinfo=timezone.utc)")
        at = int(at.timestamp() * 1000) * _STAMPS_PER_MS
    elif isinstance(at, float):
        raise TypeError("at must be a stamp or a datetime: use datetime.fromtimestamp()")
    done = yield _c.Op(_c.OP_SNAPSHOT, ns, expected=0 if at is None else integer("at", at, 1),
                       count=milliseconds("ago", ago) if ago else 0)
    stamp: int = done.hlc
    return stamp
