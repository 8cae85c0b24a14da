"""Transactions."""

from collections.abc import Awaitable, Callable, Coroutine, Iterable
from ctypes import POINTER, c_size_t, c_uint64
from typing import TypeVar

from . import _c
from ._c import lib
from ._convert import (
    Data, binary, c_bytes, c_range, copy, integer, key_list, milliseconds, seconds_left, signed,
    value_of,
)
from ._engine import Steps, Task
from ._handle import Object, Scope
from ._thread import blocking, finish, forwarded
from .errors import checked
from .lease import AnyLease, addition_expiry, c_expiry, required_expiry
from .scan import Row

T = TypeVar("T")


class AsyncTransaction:
    """Reads see its own writes. The end of `async with` commits them all, unless the block raises.

    Only reads are awaited: writes and checks send nothing before the commit. That raises Aborted
    if something that was read has changed, and Conflict if a check fails. Only a successful commit
    shows that all reads were true at one moment.
    """

    def __init__(self, scope: Scope) -> None:
        self._object = Object(scope, "transaction", lib.flotilla_txn_close)
        self._object.create(lib.flotilla_txn_begin)

    async def __aenter__(self) -> "AsyncTransaction":
        return self

    async def __aexit__(self, kind: object, *_: object) -> None:
        try:
            if kind is None:
                await self._commit()
        finally:
            self._object.close()

    async def get(self, key: Data) -> bytes | None:
        return (await self.cas_get(key))[0]

    async def cas_get(self, key: Data) -> tuple[bytes | None, int]:
        """Returns the value and its version, which is 0 if it is absent or not yet committed."""
        raw, item = binary("key", key), _c.Item()

        def read() -> Steps[tuple[bytes | None, int]]:
            yield Task("txn_get", self._object.address, raw, item)
            return value_of(item), item.version

        return await self._object.run(read())

    async def get_many(self, keys: Iterable[Data]) -> list[bytes | None]:
        """Reads many keys concurrently. Returns their values in order."""
        wanted = [c_bytes("key", key) for key in key_list(keys)]
        array, items = (_c.Bytes * len(wanted))(*wanted), (_c.Item * len(wanted))()

        def read() -> Steps[list[bytes | None]]:
            yield Task("txn_get_many", self._object.address, array, len(wanted), items)
            return [value_of(item) for item in items]

        return await self._object.run(read())

    async def ttl(self, key: Data) -> float | None:
        """Returns the seconds that a key or its lease has left. inf: no end; None: no such key."""
        left_ms = c_uint64()
        await self._object.wait("txn_ttl", binary("key", key), left_ms)
        return seconds_left(left_ms.value)

    async def scan(self, prefix: Data = b"", *, start: Data = b"", end: Data | None = None,
                   limit: int | None = None, reverse: bool = False) -> list[Row]:
        """A key that another client adds to the part that was read aborts the commit too."""
        keys, items, count = c_range(prefix, start, end, limit), POINTER(_c.Item)(), c_size_t()

        def read() -> Steps[list[Row]]:
            yield Task("txn_scan", self._object.address, keys, bool(reverse), items, count)
            return [Row(copy(item.key), copy(item.value)) for item in items[:count.value]]

        return [] if limit == 0 else await self._object.run(read())

    def put(self, key: Data, value: Data, *, ttl: float | None = None,
            lease: AnyLease | None = None, keep: bool = False) -> None:
        """With `keep`, a key that exists keeps its expiry: `ttl` and `lease` are for a new one."""
        function = lib.flotilla_txn_put_keeping if keep else lib.flotilla_txn_put
        self._call(function, key, c_bytes("value", value), c_expiry(ttl, lease))

    def delete(self, key: Data) -> None:
        self._call(lib.flotilla_txn_delete, key)

    def add(self, key: Data, delta: int, *, ttl: float | None = None,
            lease: AnyLease | None = None, keep: bool = False) -> None:
        """Like increment(), without reading the number, so concurrent additions do not conflict."""
        self._call(lib.flotilla_txn_add_expiring, key, signed("delta", delta),
                   addition_expiry(ttl, lease, keep), keep)

    def expire(self, key: Data, ttl: float | None = None, *, lease: AnyLease | None = None) -> None:
        """Sets a key's expiry, also an earlier one. The commit raises NotFound if it is absent."""
        self._call(lib.flotilla_txn_expire, key, required_expiry(ttl, lease))

    def persist(self, key: Data) -> None:
        """Removes a key's expiry or lease. The commit raises NotFound if the key is absent."""
        self._call(lib.flotilla_txn_expire, key, None)

    def touch(self, key: Data, ttl: float) -> None:
        """Extends the life of a key to `ttl` seconds after the commit."""
        self._call(lib.flotilla_txn_touch, key, milliseconds("ttl", ttl, 2**63))

    def check(self, key: Data, *, version: int | None = None, value: Data | None = None,
              exists: bool | None = None) -> None:
        """Adds a condition on the key as it is before the transaction's writes."""
        if [version, value, exists].count(None) != 2:
            raise TypeError("check() takes exactly one of version, value and exists")
        if exists is None:
            kind = _c.CHECK_VALUE if version is None else _c.CHECK_VERSION
        else:
            kind = _c.CHECK_EXISTS if exists else _c.CHECK_ABSENT
        self._call(lib.flotilla_txn_check, key, kind, integer("version", version or 0),
                   c_bytes("value", b"" if value is None else value))

    def check_lease(self, lease: AnyLease) -> None:
        """Lets the transaction commit only while the lease or lock is held."""
        self.check(lease.key, version=lease.token)

    def _call(self, function: Callable[..., int], key: Data, *arguments: object) -> None:
        """If a read is under way, this follows it, and its error is that of the commit."""
        self._object.now(checked, function, self._object.pointer, c_bytes("key", key), *arguments)

    async def _commit(self) -> None:
        await self._object.wait("txn_commit", None)

    async def _should_retry(self) -> bool:
        """Follows any exception: one of the program may come from reads of different moments."""
        def ask() -> Steps[bool]:
            return bool((yield Task("txn_retry", self._object.address)).found)

        return await self._object.run(ask())

    async def _repeat(self, function: Callable[["AsyncTransaction"], Awaitable[T] | T]) -> T:
        try:
            while True:
                try:
                    returned = function(self)
                    result: T = await returned if isinstance(returned, Awaitable) else returned
                    await self._commit()
                    return result
                except Exception:
                    if not await self._should_retry():
                        raise
        finally:
            self._object.close()


class Transaction:
    """Reads see its own writes. The end of `with` commits them all, unless the block raises.

    The commit raises Aborted if something that was read has changed, and Conflict if a check
    fails. Only a successful commit shows that all reads were true at one moment.
    """

    def __init__(self, tx: AsyncTransaction) -> None:
        self._async = tx

    def __enter__(self) -> "Transaction":
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        finish(self._async.__aexit__(kind))

    get = blocking(AsyncTransaction.get)
    cas_get = blocking(AsyncTransaction.cas_get)
    get_many = blocking(AsyncTransaction.get_many)
    ttl = blocking(AsyncTransaction.ttl)
    scan = blocking(AsyncTransaction.scan)
    put = forwarded(AsyncTransaction.put)
    delete = forwarded(AsyncTransaction.delete)
    add = forwarded(AsyncTransaction.add)
    expire = forwarded(AsyncTransaction.expire)
    persist = forwarded(AsyncTransaction.persist)
    touch = forwarded(AsyncTransaction.touch)
    check = forwarded(AsyncTransaction.check)
    check_lease = forwarded(AsyncTransaction.check_lease)

    def _repeat(self, function: Callable[["Transaction"], T]) -> T:
        """Not through the coroutine: that would change a StopIteration of the function."""
        try:
            while True:
                try:
                    result = function(self)
                    if isinstance(result, Coroutine):
                        result.close()
                        raise TypeError("an async function needs the client of connect_async()")
                    finish(self._async._commit())
                    return result
                except Exception:
                    if not finish(self._async._should_retry()):
                        raise
        finally:
            self._async._object.close()
