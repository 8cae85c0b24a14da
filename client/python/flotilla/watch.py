"""The changes of a range of keys."""

from collections import deque
from ctypes import c_void_p
from typing import Literal, NamedTuple

from . import _c
from ._c import lib
from ._convert import copy
from ._handle import Object, Scope, slices
from .errors import error_of

Kind = Literal["put", "delete", "expire"]
_KINDS: dict[int, Kind] = {
    _c.EVENT_PUT: "put", _c.EVENT_DELETE: "delete", _c.EVENT_EXPIRE: "expire",
}


class Event(NamedTuple):
    kind: Kind
    key: bytes
    value: bytes | None  # None: the key is gone
    previous: bytes | None
    version: int
    stamp: int
    catch_up: bool  # this is the key's newest state, and earlier changes may be missing


class Watch:
    """An iterator of events, with its own connections. It ends when any thread closes it.

    A watch that begins at `mark` gets all events that this one has not returned yet. After
    Unavailable or KeyboardInterrupt this watch can go on, too.
    """

    def __init__(self, owner: Scope, keys: _c.Range, mark: int, flags: int) -> None:
        scope = owner.clone()
        self._object = Object(scope, "watch", lib.flotilla_watch_close)
        self._fetched: deque[tuple[Event | None, int]] = deque()  # with the mark after it
        try:
            scope.call(lib.flotilla_watch_open, scope.ns, keys, mark, flags, self._object.pointer)
            self.mark: int = self._object.run(lib.flotilla_watch_mark)
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> "Watch":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> "Watch":
        return self

    def __next__(self) -> Event:
        try:
            if event := self.next():
                return event
        except ValueError:
            if not self._object.scope.handle.closed:
                raise
        raise StopIteration

    def next(self, timeout: float | None = None) -> Event | None:
        """Returns the next event, or None after `timeout` seconds."""
        for wait_ms in slices(timeout):
            self._object.run(lambda watch: self._fetch(watch, wait_ms))
            event, self.mark = self._fetched.popleft()
            if event:
                return event
        return None

    def close(self) -> None:
        self._object.scope.handle.close()

    def _fetch(self, watch: c_void_p, wait_ms: int) -> None:
        """Leaves its result in `_fetched`, where it is not lost if the caller was interrupted."""
        if self._fetched and self._fetched[0][0]:
            return
        self._fetched.clear()
        event, c, error = None, _c.Event(), _c.Error()
        if lib.flotilla_watch_next(watch, wait_ms, c, error):
            value = copy(c.value) if c.kind == _c.EVENT_PUT else None
            previous = copy(c.previous) if c.has_previous else None
            event = Event(
                _KINDS[c.kind], copy(c.key), value, previous, c.version, c.stamp, c.catch_up)
        elif error.code:
            raise error_of(error.code, error.message)
        self._fetched.append((event, lib.flotilla_watch_mark(watch)))
