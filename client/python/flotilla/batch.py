"""Many writes in one request."""

from collections.abc import Callable
from ctypes import c_uint64
from typing import NamedTuple

from . import _c
from ._c import lib
from ._convert import Data, binary, c_bytes, integer
from ._engine import Steps
from ._handle import Scope
from ._thread import finish
from .errors import Error, error_of
from .lease import c_expiry
from .txn import AsyncTransaction

_LIMITS = b"a batch holds 65,535 writes and 4 MiB, a key 4,096 bytes, a value 1 MiB"
_TXN_WRITES, _TXN_BYTES = 1000, 512 << 10  # well below the limits of a transaction


class _Write(NamedTuple):
    add: Callable[..., int]  # to a C batch
    key: bytes
    arguments: tuple[object, ...]
    expiring: tuple[bytes, float] | None = None  # the value and its ttl


class _Writes:
    """Collects writes, and sends them at the end of `with`, unless the block raises.

    A batch is no transaction: a write that fails does not undo the others. After the commit,
    `results` has for each write its Error or its new version, which is 0 for raw keys.
    """

    def __init__(self, scope: Scope) -> None:
        self._scope = scope
        self._writes: list[_Write] = []
        self.results: list[int | Error] = []

    def __len__(self) -> int:
        return len(self._writes)

    def put(self, key: Data, value: Data, *, ttl: float | None = None) -> None:
        """In the mode txn, the key can expire after `ttl` seconds."""
        raw = binary("value", value)
        self._writes.append(_Write(
            lib.flotilla_batch_put, binary("key", key), (c_bytes("value", raw),),
            (raw, ttl) if ttl is not None and c_expiry(ttl, None) else None))

    def delete(self, key: Data) -> None:
        self._add(lib.flotilla_batch_delete, key)

    def cas_put(self, key: Data, expected: int, value: Data) -> None:
        self._add(lib.flotilla_batch_cas_put, key, integer("expected", expected),
                  c_bytes("value", value))

    def cas_delete(self, key: Data, expected: int | None = None) -> None:
        condition = None if expected is None else c_uint64(integer("expected", expected))
        self._add(lib.flotilla_batch_cas_delete, key, condition)

    async def _commit(self) -> None:
        writes, self._writes, self.results = self._writes, [], []
        parts, results = _parts(writes), dict[int, int | Error]()
        if any(write.expiring for write in writes):  # no part is sent unless all writes fit
            lib.flotilla_batch_free(self._c_batch(dict(enumerate(writes))))
        try:
            for part in parts:
                if next(iter(part.values())).expiring:
                    await self._send_expiring(part, results)
                else:
                    await self._scope.run(self._send(part, results))
        except Exception:
            if results:
                unsent = error_of(_c.CANCELLED, b"the write was not sent: another has failed")
                self.results = [results.get(index, unsent) for index in range(len(writes))]
            raise
        self.results = [results[index] for index in range(len(writes))]
        for result in self.results:
            if isinstance(result, Error):
                raise result

    def _c_batch(self, part: dict[int, _Write]) -> int:
        batch: int = lib.flotilla_batch_new()
        if not batch:
            raise MemoryError
        for index, write in part.items():
            key = c_bytes("key", write.key)
            if code := write.add(batch, self._scope.ns, key, *write.arguments):
                lib.flotilla_batch_free(batch)
                raise error_of(code, b"write %d does not fit: %s" % (index, _LIMITS))
        return batch

    def _send(self, part: dict[int, _Write], results: dict[int, int | Error]) -> Steps[None]:
        batch, failure = self._c_batch(part), None
        try:
            yield _c.Op(_c.OP_BATCH, batch=batch)
        except Exception as error:  # no `finally`: after GeneratorExit, C still has the batch
            failure = error
        results.update((index, _result(batch, place, index)) for place, index in enumerate(part))
        lib.flotilla_batch_free(batch)
        if failure:
            raise failure

    async def _send_expiring(self, part: dict[int, _Write],
                             results: dict[int, int | Error]) -> None:
        """Only a transaction can give a key an expiry."""
        def put_all(tx: AsyncTransaction) -> None:
            for write in part.values():
                if write.expiring:
                    tx.put(write.key, write.expiring[0], ttl=write.expiring[1])

        try:
            await AsyncTransaction(self._scope)._repeat(put_all)
        except Error as error:
            results.update(dict.fromkeys(part, error))
            raise
        results.update(dict.fromkeys(part, 0))

    def _add(self, function: Callable[..., int], key: Data, *arguments: object) -> None:
        self._writes.append(_Write(function, binary("key", key), arguments))


def _parts(writes: list[_Write]) -> list[dict[int, _Write]]:
    """Divides writes into requests, each by index: either all of a part expire, or none.

    A write joins the last part of its kind, unless a later part has its key.
    """
    parts: list[dict[int, _Write]] = []
    last = {False: -1, True: -1}  # by kind
    part_of: dict[bytes, int] = {}
    txn_bytes = 0
    for index, write in enumerate(writes):
        expires = write.expiring is not None
        size = len(write.key) + len(write.expiring[0]) if write.expiring else 0
        at = last[expires]
        if at < part_of.get(write.key, 0) or (
                expires and (len(parts[at]) == _TXN_WRITES or txn_bytes + size > _TXN_BYTES)):
            at = last[expires] = len(parts)
            parts.append({})
            txn_bytes = 0 if expires else txn_bytes
        parts[at][index], part_of[write.key] = write, at
        txn_bytes += size
    return parts


class AsyncBatch(_Writes):
    __doc__ = _Writes.__doc__

    async def __aenter__(self) -> "AsyncBatch":
        return self

    async def __aexit__(self, kind: object, *_: object) -> None:
        if kind is None and self._writes:
            await self._commit()

    async def commit(self) -> None:
        """Sends the writes and empties the batch. Raises the first error, if any write fails."""
        await self._commit()


class Batch(_Writes):
    __doc__ = _Writes.__doc__

    def __enter__(self) -> "Batch":
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        if kind is None and self._writes:
            self.commit()

    def commit(self) -> None:
        """Sends the writes and empties the batch. Raises the first error, if any write fails."""
        finish(self._commit())


def _result(batch: int, place: int, index: int) -> int | Error:
    version = c_uint64()
    if code := lib.flotilla_batch_result(batch, place, version):
        name = lib.flotilla_code_name(code)
        return error_of(code, b"write %d of the batch: %s; see its `results`" % (index, name))
    return version.value
