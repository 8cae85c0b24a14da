"""Many writes in one request."""

from collections.abc import Callable
from ctypes import c_uint64

from . import _c
from ._c import lib
from ._convert import Data, c_bytes, integer
from ._engine import Steps
from ._handle import Scope
from ._thread import finish
from .errors import Error, error_of

_LIMITS = b"a batch holds 65,535 writes and 4 MiB, a key 4,096 bytes, a value 1 MiB"


class _Writes:
    """Collects writes, and sends them at the end of `with`, unless the block raises.

    A batch is no transaction: a write that fails does not undo the others. After the commit,
    `results` has for each write its Error or its new version, which is 0 for raw keys.
    """

    def __init__(self, scope: Scope) -> None:
        self._scope = scope
        self._writes: list[tuple[Callable[..., int], tuple[object, ...]]] = []
        self.results: list[int | Error] = []

    def __len__(self) -> int:
        return len(self._writes)

    def put(self, key: Data, value: Data) -> None:
        self._add(lib.flotilla_batch_put, key, c_bytes("value", value))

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

        def send() -> Steps[None]:
            batch, failure = lib.flotilla_batch_new(), None
            if not batch:
                raise MemoryError
            for index, (add, arguments) in enumerate(writes):
                if code := add(batch, self._scope.ns, *arguments):
                    lib.flotilla_batch_free(batch)
                    raise error_of(code, b"write %d does not fit: %s" % (index, _LIMITS))
            try:
                yield _c.Op(_c.OP_BATCH, batch=batch)
            except Exception as error:  # no `finally`: after GeneratorExit, C still has the batch
                failure = error
            self.results = [_result(batch, index) for index in range(len(writes))]
            lib.flotilla_batch_free(batch)
            if failure:
                raise failure

        if writes:
            await self._scope.run(send())
        for result in self.results:
            if isinstance(result, Error):
                raise result

    def _add(self, function: Callable[..., int], key: Data, *arguments: object) -> None:
        self._writes.append((function, (c_bytes("key", key), *arguments)))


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


def _result(batch: int, index: int) -> int | Error:
    version = c_uint64()
    if code := lib.flotilla_batch_result(batch, index, version):
        name = lib.flotilla_code_name(code)
        return error_of(code, b"write %d of the batch: %s; see its `results`" % (index, name))
    return version.value
