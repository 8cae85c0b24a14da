"""The changes of a range of keys."""

import math
import time
from collections import deque
from typing import Literal, NamedTuple

from . import _c
from ._c import lib
from ._convert import copy, wait_ms
from ._engine import Steps, Task
from ._handle import Object, Scope
from ._thread import blocking, finish
from .errors import Error

Kind = Literal["put", "delete", "expire"]
_KINDS: dict[int, Kind] = {
    _c.EVENT_PUT: "put", _c.EVENT_DELETE: "delete", _c.EVENT_EXPIRE: "expire",
}
_FETCHED_MAX = 64  # events of one job, which costs much more than an event


class Event(NamedTuple):
    kind: Kind
    key: bytes
    value: bytes | None  # None: the key is gone
    previous: bytes | None
    version: int
    stamp: int
    catch_up: bool  # this is the key's newest state, and earlier changes may be missing


def event_of(c: _c.Event) -> Event:
    value = copy(c.value) if c.kind == _c.EVENT_PUT else None
    previous = copy(c.previous) if c.has_previous else None
    return Event(_KINDS[c.kind], copy(c.key), value, previous, c.version, c.stamp, c.catch_up)


class AsyncWatch:
    """Events for `async for`, which ends when any task closes the watch or its client.

    A watch that begins at `mark` gets all events that this one has not returned yet. After
    Unavailable or a cancelled wait this watch can go on, too.
    """

    def __init__(self, scope: Scope) -> None:
        self._object = Object(scope, "watch", lib.flotilla_watch_close)
        self._fetched: deque[tuple[Event, int]] = deque()  # each with the mark after it
        self._failure: Error | None = None  # follows these events
        self._ends: list[float] = []  # the deadlines of the callers that wait
        self.mark = 0

    async def __aenter__(self) -> "AsyncWatch":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __aiter__(self) -> "AsyncWatch":
        return self

    async def __anext__(self) -> Event:
        if event := await self._until_closed():
            return event
        raise StopAsyncIteration

    async def next(self, timeout: float | None = None) -> Event | None:
        """Returns the next event, or None after `timeout` seconds."""
        end = math.inf if timeout is None else time.monotonic() + timeout
        if self._object.is_open and (event := self._take()):
            return event
        try:
            self._ends.append(end)
            if timeout is not None and len(self._ends) > 1:
                self._object.interrupt()  # the wait of another caller may end too late
            while (idle_mark := await self._object.run(self._fetch(end))) is None:
                if event := self._take():
                    return event
            self.mark = idle_mark
            return None
        finally:
            self._ends.remove(end)

    async def close(self) -> None:
        self._object.close()

    async def _open(self, keys: _c.Range, mark: int, flags: int) -> "AsyncWatch":
        def begin() -> Steps[None]:
            yield self._object.creation("watch_open", keys, mark, flags)
            self.mark = lib.flotilla_watch_mark(self._object.pointer)

        try:
            await self._object.run(begin())
            return self
        except BaseException:
            self._object.close()
            raise

    async def _until_closed(self) -> Event | None:
        try:
            return await self.next()
        except ValueError:
            if self._object.is_closed:
                return None
            raise

    def _take(self) -> Event | None:
        try:
            event, self.mark = self._fetched.popleft()
        except IndexError:  # there is none, or another caller has it
            return None
        return event

    def _fetch(self, end: float) -> Steps[int | None]:
        """Waits until the time of any caller is over. Returns the mark if `end` has passed.

        Leaves the events that have arrived in `_fetched`, where they outlast the caller.
        """
        if self._fetched:
            return None
        if failure := self._failure:
            self._failure = None
            raise failure
        watch, event = self._object.address, _c.Event()
        task = Task("watch_next", watch, wait_ms(min([end, *self._ends]) - time.monotonic()), event)
        count = 0
        try:
            while count < _FETCHED_MAX and (yield task).found:
                self._fetched.append((event_of(event), lib.flotilla_watch_mark(watch)))
                task = Task("watch_next", watch, 0, event) if count == 0 else task
                count += 1
        except Error as error:
            if error.code != "CANCELLED":
                self._failure = error
            return None
        mark: int = lib.flotilla_watch_mark(watch)
        return mark if count == 0 and time.monotonic() >= end else None


class Watch:
    """An iterator of events. It ends when any thread closes it or its client.

    A watch that begins at `mark` gets all events that this one has not returned yet. After
    Unavailable this watch can go on, too. KeyboardInterrupt may drop the event that was being
    returned, so after that begin at a mark that you saved with the last event that you handled.
    """

    def __init__(self, watch: AsyncWatch) -> None:
        self._async = watch

    def __enter__(self) -> "Watch":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> "Watch":
        return self

    def __next__(self) -> Event:
        if event := finish(self._async._until_closed()):
            return event
        raise StopIteration

    @property
    def mark(self) -> int:
        return self._async.mark

    next = blocking(AsyncWatch.next)
    close = blocking(AsyncWatch.close)
