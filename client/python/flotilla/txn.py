"""Transactions."""

from collections.abc import Callable
from ctypes import POINTER, c_size_t, c_void_p
from typing import TypeVar

from . import _c
from ._c import lib
from ._convert import Data, c_bytes, c_range, copy, integer, milliseconds
from ._handle import Object, Scope
from .errors import checked, error_of
from .lease import Lease, c_expiry
from .scan import Row

T = TypeVar("T")


class Transaction:
    """Reads see its own writes. The end of `with` commits them all, unless the block raises.

    The commit raises Aborted if something that was read has changed, and Conflict if a check
    fails. Only a successful commit shows that all reads were true at one moment.
    """

    def __init__(self, scope: Scope) -> None:
        self._object = Object(scope, "transaction", lib.flotilla_txn_close)
        scope.call(lib.flotilla_txn_begin, scope.ns, self._object.pointer)

    def __enter__(self) -> "Transaction":
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        try:
            if kind is None:
                self._object.call(lib.flotilla_txn_commit, None)
        finally:
            self._object.close()

    def get(self, key: Data) -> bytes | None:
        return self.cas_get(key)[0]

    def cas_get(self, key: Data) -> tuple[bytes | None, int]:
        """Returns the value and its version, which is 0 if it is absent or not yet committed."""
        c_key, item = c_bytes("key", key), _c.Item()

        def read(tx: c_void_p) -> tuple[bytes | None, int]:
            checked(lib.flotilla_txn_get, tx, c_key, item)
            return copy(item.value) if item.found else None, item.version

        return self._object.run(read)

    def scan(self, prefix: Data = b"", *, start: Data = b"", end: Data | None = None,
             limit: int | None = None, reverse: bool = False) -> list[Row]:
        """A key that another client adds to the part that was read aborts the commit too."""
        keys, items, count = c_range(prefix, start, end), POINTER(_c.Item)(), c_size_t()
        keys.limit = integer("limit", limit or 0)

        def read(tx: c_void_p) -> list[Row]:
            checked(lib.flotilla_txn_scan, tx, keys, reverse, items, count)
            return [Row(copy(item.key), copy(item.value)) for item in items[:count.value]]

        return [] if limit == 0 else self._object.run(read)

    def put(self, key: Data, value: Data, *, ttl: float | None = None,
            lease: Lease | None = None) -> None:
        self._call(lib.flotilla_txn_put, key, c_bytes("value", value), c_expiry(ttl, lease))

    def delete(self, key: Data) -> None:
        self._call(lib.flotilla_txn_delete, key)

    def add(self, key: Data, delta: int) -> None:
        """Adds to a decimal number without reading it, so concurrent additions do not conflict."""
        self._call(lib.flotilla_txn_add, key, integer("delta", delta, -2**63, 2**63 - 1))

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

    def check_lease(self, lease: Lease) -> None:
        """Lets the transaction commit only while the lease or lock is held."""
        self.check(lease.key, version=lease.token)

    def _call(self, function: Callable[..., int], key: Data, *arguments: object) -> None:
        self._object.call(function, c_bytes("key", key), *arguments)


def _should_retry(tx: c_void_p) -> bool:
    error = _c.Error()
    if lib.flotilla_txn_retry(tx, error):
        return True
    if error.code:
        raise error_of(error.code, error.message)
    return False


def run_with_retries(scope: Scope, function: Callable[[Transaction], T]) -> T:
    tx = Transaction(scope)
    try:
        while True:
            try:
                result = function(tx)
                tx._object.call(lib.flotilla_txn_commit, None)
                return result
            except Exception:  # the function's own may come from reads of different moments
                if not tx._object.run(_should_retry):
                    raise
    finally:
        tx._object.close()
