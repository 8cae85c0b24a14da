"""A handle of libflotilla, and the one thread that uses it.

    callers --jobs--> Worker: the C handle and its objects (scans, transactions, ...)

A C handle has no lock, and its calls do not end at a signal. So callers only wait for a job, in
Python: they may be on any thread, and Ctrl-C reaches them at once. A job that has begun always
runs to its end, so no C object is left half made. Between jobs, the worker serves the running calls
of procedures.
"""

import math
import os
import threading
import time
import weakref
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from ctypes import c_void_p
from queue import SimpleQueue
from typing import NamedTuple, TypeVar

from . import _c
from ._c import lib
from ._call import Calls
from .errors import Error, StillWaiting, checked

T = TypeVar("T")
SLICE_MS = 250


def slices(seconds: float | None) -> Iterator[int]:
    """Divides a wait into short ones, in ms, so that no job outlives its caller for long."""
    end = math.inf if seconds is None else time.monotonic() + seconds
    while (left_ms := (end - time.monotonic()) * 1000) > SLICE_MS:
        yield SLICE_MS
    yield math.ceil(max(left_ms, 0))


class Settings(NamedTuple):
    """What clients that share a handle may set differently."""

    timeout_ms: int
    exactly_once: bool
    staleness_ms: int = 0
    at: int = 0
    trace: bytes | None = None


class Worker:
    """Only post() and stop() may be called by other threads."""

    def __init__(self, options: _c.Options) -> None:
        self.pid = os.getpid()
        self.stopping = False
        self.objects: dict[int, Callable[[], None]] = {}  # functions that close them
        self._options = options
        self._db = c_void_p()
        self._calls: Calls | None = None
        self._settings: Settings | None = None
        self._jobs: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        self.thread = threading.Thread(target=self._work, name="flotilla", daemon=True)
        self.thread.start()

    def post(self, job: Callable[[], None] | None) -> None:
        self._jobs.put(job)
        if self._calls:
            self._calls.wake()

    def stop(self) -> None:
        self.stopping = True
        self.post(None)

    def prepare(self, settings: Settings) -> c_void_p:
        """Returns the C handle, open and with these settings."""
        db = self._db
        if not db:
            checked(lib.flotilla_open, self._options, db)
        if settings != self._settings:
            lib.flotilla_set_timeout(db, settings.timeout_ms)
            lib.flotilla_set_exactly_once(db, settings.exactly_once)
            lib.flotilla_set_staleness(db, settings.staleness_ms)
            lib.flotilla_set_at(db, settings.at)
            lib.flotilla_set_trace(db, settings.trace)
            self._settings = settings
        return db

    def close_object(self, key: int) -> None:
        if close := self.objects.pop(key, None):
            close()

    def submit(self, op: _c.Op, future: Future[bytes]) -> None:
        self._calls = self._calls or Calls(self._db)
        self._calls.submit(op, future)

    def end_waits(self) -> None:
        if self._calls:
            lib.flotilla_end_waits(self._db)

    def _next_job(self) -> Callable[[], None] | None:
        while calls := self._calls:
            calls.deliver()
            if not calls.running or not self._jobs.empty():
                break
            calls.wait()
        return self._jobs.get()

    def _work(self) -> None:
        while job := self._next_job():
            job()
            del job  # it would keep its client from the garbage collector
        if self._calls:
            self._calls.close()
        for close in reversed(self.objects.values()):
            close()
        lib.flotilla_close(self._db)


class Handle:
    def __init__(self, options: _c.Options) -> None:
        self._options = options
        self.kept: set[object] = set()  # what must not end just because nobody refers to it
        self._clones: list[weakref.ref[Handle]] = []
        self._start()

    def _start(self) -> None:
        self._worker = Worker(self._options)
        weakref.finalize(self, self._worker.stop).atexit = False

    @property
    def closed(self) -> bool:
        return self._worker.stopping

    @property
    def worker(self) -> Worker:
        if self._worker.pid != os.getpid() and not self.closed:
            self._start()  # fork() copies no threads, and the C handle may be inside a call
        return self._worker

    def run(self, settings: Settings, job: Callable[[c_void_p], T]) -> T:
        """Calls `job` with the C handle, on the worker's thread."""
        worker = self.worker
        future: Future[T] = Future()

        def execute() -> None:
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(job(worker.prepare(settings)))
                except Error as error:
                    future.set_exception(error.with_traceback(None))  # the caller's frames suffice
                except Exception as error:
                    future.set_exception(error)

        try:
            worker.post(execute)
            if worker.stopping and future.cancel():
                raise ValueError("the client is closed")
            return future.result()
        except BaseException:
            future.cancel()
            raise

    def clone(self) -> "Handle":
        """Returns a handle with its own connections, for long waits. It closes with this one."""
        clone = Handle(self._options)
        self._clones.append(weakref.ref(clone, self._clones.remove))
        if self.closed:
            clone.close()
        return clone

    def close(self) -> None:
        self._worker.stop()
        for reference in self._clones.copy():
            if clone := reference():
                clone.close()
        if self._worker.thread is not threading.current_thread():  # a __del__ may run there
            self._worker.thread.join(2 * SLICE_MS / 1000)  # an interrupted request may take long


class Scope(NamedTuple):
    """Where and how a client's calls run."""

    handle: Handle
    settings: Settings
    ns: int

    def run(self, job: Callable[[c_void_p], T]) -> T:
        return self.handle.run(self.settings, job)

    def call(self, function: Callable[..., int], *arguments: object) -> None:
        """Calls function(db, *arguments, error)."""
        self.run(lambda db: checked(function, db, *arguments))

    def call_procedure(self, op: _c.Op) -> bytes:
        """Returns the encoded results."""
        worker, end = self.handle.worker, time.monotonic() + op.timeout_ms / 1000
        while True:
            future: Future[bytes] = Future()
            try:
                self.run(lambda _: worker.submit(op, future))
                return future.result()
            except StillWaiting:  # too early, if Ctrl-C has ended the wait of another thread
                op.timeout_ms = max(int((end - time.monotonic()) * 1000), 0)
                if op.timeout_ms < SLICE_MS or worker.stopping:
                    raise
            except (KeyboardInterrupt, SystemExit):
                worker.post(worker.end_waits)
                raise

    def clone(self) -> "Scope":
        return self._replace(handle=self.handle.clone())


class Object:
    """A C object of a handle. The worker closes it: on request, as garbage, or with the handle."""

    def __init__(self, scope: Scope, name: str, close: Callable[[c_void_p], None]) -> None:
        pointer, worker = c_void_p(), scope.handle.worker
        self.scope, self.pointer, self._name, self._worker = scope, pointer, name, worker
        worker.post(lambda: worker.objects.update({id(pointer): lambda: close(pointer)}))
        self.close = weakref.finalize(self, worker.post, lambda: worker.close_object(id(pointer)))
        self.close.atexit = False

    @property
    def is_open(self) -> bool:
        return self.close.alive and not self._worker.stopping and self._worker.pid == os.getpid()

    def run(self, job: Callable[[c_void_p], T]) -> T:
        """Calls `job` with the C object, on the worker's thread."""
        if self._worker.pid != os.getpid():
            raise ValueError(f"the {self._name} belongs to the parent process")

        def if_open(_: c_void_p) -> T:
            if id(self.pointer) not in self._worker.objects:
                raise ValueError(f"the {self._name} has ended")
            return job(self.pointer)

        return self.scope.run(if_open)

    def call(self, function: Callable[..., int], *arguments: object) -> None:
        """Calls function(object, *arguments, error)."""
        self.run(lambda pointer: checked(function, pointer, *arguments))
