"""Rows of scans, and reading them page by page."""

from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, Generic, NamedTuple, TypeVar

from . import _c
from ._c import lib
from ._convert import copy
from ._engine import Steps, Task
from ._handle import Object, Scope
from ._thread import finish
from .errors import error_of
from .watch import Event, event_of

R = TypeVar("R")


class Row(NamedTuple):
    key: bytes
    value: bytes


class VersionedRow(NamedTuple):
    key: bytes
    value: bytes
    version: int


class RowKind(Generic[R]):
    """How a scan's rows are read: the C function, its struct, and the conversion."""

    def __init__(self, function: str, struct: type, convert: Callable[[Any], R]) -> None:
        self.function, self.struct, self.convert = function, struct, convert


ROWS = RowKind("scan_next", _c.Row, lambda c: Row(copy(c.key), copy(c.value)))
VERSIONED_ROWS = RowKind(
    "scan_next", _c.Row, lambda c: VersionedRow(copy(c.key), copy(c.value), c.version))
CHANGES = RowKind("history_next", _c.Event, event_of)


class Rows(AsyncIterator[R]):
    """For `async for`. A cancelled wait loses no row."""

    def __init__(self, scope: Scope, kind: RowKind[R], limit: int | None,
                 begin: Callable[..., int], *arguments: object) -> None:
        self._kind, self._has_more = kind, limit != 0
        self._page: list[R] = []  # in reverse order
        self._object = Object(scope, "scan", lib.flotilla_scan_close)
        if self._has_more:
            self._object.create(begin, *arguments)

    async def __anext__(self) -> R:
        if self._page or await self._fill():
            return self._page.pop()
        raise StopAsyncIteration

    async def _fill(self) -> bool:
        while self._has_more and not self._page:
            await self._object.run(self._read_page())
        return bool(self._page)

    def _read_page(self) -> Steps[None]:
        if self._page or not self._has_more:
            return
        kind, scan = self._kind, self._object.address
        page, row, error = [], kind.struct(), _c.Error()
        read = getattr(lib, "flotilla_" + kind.function)
        found = (yield Task(kind.function, scan, row)).found
        while found:
            page.append(kind.convert(row))
            if not lib.flotilla_scan_ready(scan):
                break
            found = read(scan, row, error)
        if error.code:
            raise error_of(error.code, error.message)
        self._page, self._has_more = page[::-1], found


def iterate(rows: Rows[R]) -> Iterator[R]:
    while bool(rows._page) or finish(rows._fill()):
        yield rows._page.pop()


# returning() needs the type of the rows.
iterate_rows: Callable[[Rows[Row]], Iterator[Row]] = iterate
iterate_versioned_rows: Callable[[Rows[VersionedRow]], Iterator[VersionedRow]] = iterate
iterate_events: Callable[[Rows[Event]], Iterator[Event]] = iterate
