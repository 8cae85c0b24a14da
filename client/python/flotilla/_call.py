"""Calls of procedures. One may wait for long, so they run beside a worker's other jobs."""

import contextlib
import os
import select
import weakref
from concurrent.futures import Future
from ctypes import c_void_p
from itertools import count

from . import _c, _msgpack
from ._c import lib
from ._convert import copy
from .errors import Refused, checked, error_of


class Calls:
    """The running calls of a C handle. Only wake() may be called by other threads."""

    def __init__(self, db: c_void_p) -> None:
        self.running: dict[int, Future[bytes]] = {}
        self._db, self._queue, self._tags = db, c_void_p(), count()
        self._woken, self._wake = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        for fd in self._woken, self._wake:
            weakref.finalize(self, os.close, fd).atexit = False
        checked(lib.flotilla_queue_open, db, self._queue)

    def submit(self, op: _c.Op, future: Future[bytes]) -> None:
        tag = next(self._tags)
        checked(lib.flotilla_queue_submit, self._queue, op, tag)
        self.running[tag] = future

    def wake(self) -> None:
        """Ends wait()."""
        if self.running:
            with contextlib.suppress(BlockingIOError):
                os.write(self._wake, b".")

    def deliver(self) -> None:
        done = _c.Completion()
        while self.running and lib.flotilla_queue_next(self._queue, 0, done):
            future = self.running.pop(done.tag)
            if done.code == _c.OK:
                future.set_result(copy(done.value))
                continue
            error = error_of(done.code, done.message)
            if isinstance(error, Refused):
                with contextlib.suppress(ValueError):  # the reason is lost
                    [error.reason] = _msgpack.unpack(copy(done.value), text=True)
                    error.args = (error.reason,)
            future.set_exception(error)

    def wait(self) -> None:
        """Waits until deliver() may have something to do."""
        poll = select.poll()
        poll.register(self._woken, select.POLLIN)
        if (fd := lib.flotilla_fd(self._db)) >= 0:
            poll.register(fd, lib.flotilla_events(self._db))
        if any(ready == self._woken for ready, _ in poll.poll(lib.flotilla_timeout(self._db))):
            os.read(self._woken, 4096)

    def close(self) -> None:
        """Gives each call its result first: it may just have taken a job."""
        lib.flotilla_end_waits(self._db)
        self.deliver()
        while self.running:
            self.wait()
            self.deliver()
        lib.flotilla_queue_close(self._queue)
