"""A handle of libflotilla, and the jobs that run on it beside each other.

    start(job) --> waits for its Slot --> yields a request --> work() sends it the completion --.
                                               ^------------------------------------------------'

A job is a generator. It runs only where the engine runs: in one thread, or in one event loop. It
never blocks, and once begun it runs to its end, also if its caller has left. So no C object is left
half made, and memory that C writes to stays alive.
"""

import os
import time
from collections import deque
from collections.abc import Callable, Generator
from ctypes import addressof, byref, c_void_p
from itertools import count
from typing import Any, NamedTuple, Protocol, TypeVar

from . import _c
from ._c import lib
from ._convert import value_of
from .errors import Conflict, Error, checked, error_of

T = TypeVar("T")
OPS_AT_ONCE = 1024  # in a list that a job yields; the tag of each is the job's plus its index
GRACE = 0.5  # seconds that a closed engine gives to jobs for which nobody waits
_STOPPING_POLL_MS = 50


class Task:
    """A call of a C function that may wait (flotilla/task.h).

    An argument is an int (also the address of a C object), bytes, None, or a ctypes object, which
    is passed by reference.
    """

    def __init__(self, function: str, *arguments: Any) -> None:
        self.function, self._alive = function.encode(), arguments
        self.arguments = (_c.Argument * len(arguments))(*map(_argument, arguments))


def _argument(x: Any) -> _c.Argument:
    if isinstance(x, int):
        return _c.Argument(x, x)
    if isinstance(x, bytes):
        return _c.Argument(x, len(x))
    return _c.Argument(None if x is None else addressof(x))


# After a list, a job yields None for each further completion. A failure is raised at the `yield`.
Request = _c.Op | Task | list[_c.Op] | None
Steps = Generator[Request, _c.Completion, T]


def waiting_for(request: Request) -> Steps[None]:
    yield request


def calling(function: Callable[..., T], *arguments: object) -> Steps[T]:
    """A job that needs no request."""
    yield from ()
    return function(*arguments)


class Settings(NamedTuple):
    """What clients that share a handle may set differently."""

    timeout_ms: int
    exactly_once: bool
    staleness_ms: int = 0
    at: int = 0
    trace: bytes | None = None


class Waiter(Protocol):
    """The part of asyncio.Future that an engine uses."""

    def done(self) -> bool: ...
    def set_result(self, __result: Any) -> None: ...
    def set_exception(self, __error: BaseException) -> None: ...


class Slot:
    """The place of a C object: a scan, transaction, watch or lease. Its jobs take turns."""

    def __init__(self, name: str, close: Callable[[c_void_p], None]) -> None:
        self.name, self.pointer, self._close = name, c_void_p(), close
        self.running: Job | None = None
        self.queued: deque[Job] = deque()
        self.is_closing = False

    def free(self) -> None:
        self._close(self.pointer)
        self.pointer.value = None


class Job:
    __slots__ = "steps", "settings", "slot", "must_run", "waiter", "tag", "request", "is_abandoned"

    def __init__(self, steps: Steps[Any], settings: Settings, slot: Slot | None = None,
                 must_run: bool = False) -> None:
        """`must_run`: the job begins even if its caller has left by then."""
        self.steps, self.settings, self.slot, self.must_run = steps, settings, slot, must_run
        self.waiter: Waiter | None = None
        self.request: Request = None
        self.tag, self.is_abandoned = 0, False


class Engine:
    """Other threads and finalizers may call only the methods "for any thread"."""

    def __init__(self, options: _c.Options) -> None:
        self.pid, self.is_closed = os.getpid(), False
        self._has_ended = True  # until the handle is open
        db, self._queue = c_void_p(), c_void_p()
        checked(lib.flotilla_open, options, db)
        self.db, self._fd = db.value or 0, lib.flotilla_loop_fd(db)
        try:
            if self._fd < 0:
                raise error_of(_c.RESOURCE_EXHAUSTED, b"the process has no file descriptor left")
            checked(lib.flotilla_queue_open, db, self._queue)
        except Error:
            lib.flotilla_close(db)
            raise
        self._is_ending = self._has_ended = self._has_submitted = False
        self._give_up_at: float | None = None  # set when the engine stops
        self._settings: Settings | None = None
        self._posted: deque[Callable[[], None]] = deque()
        self._running: dict[int, Job] = {}
        self._slots: dict[Slot, None] = {}  # in the order of their creation
        self._tags = count(OPS_AT_ONCE, OPS_AT_ONCE)
        self._done, self._error = _c.Completion(), _c.Error()

    # What differs between a thread and an event loop

    async def run(self, job: Job) -> Any:
        """Starts the job, and returns its result."""
        raise NotImplementedError

    def run_now(self, job: Job) -> Any:
        """The same for a job without requests. Returns None if it has to be left for later."""
        raise NotImplementedError

    async def wait_closed(self) -> None:
        raise NotImplementedError

    def _wake(self) -> None:
        """Causes a call of _work()."""
        raise NotImplementedError

    # For any thread

    def post(self, action: Callable[[], None]) -> None:
        if self.pid == os.getpid():
            self._posted.append(action)
            self._wake()

    def leave(self, job: Job) -> None:
        """The caller no longer waits for the job, which should end soon."""
        if not job.is_abandoned:
            job.is_abandoned = True
            self.post(lambda: self._interrupt(job))

    def interrupt(self, slot: Slot) -> None:
        self.post(lambda: self._interrupt(slot.running) if slot.running else None)

    def release(self, slot: Slot) -> None:
        """Frees a C object after the jobs that it has by now."""
        def close() -> None:
            slot.is_closing = True
            if slot.running:
                self._interrupt(slot.running)
            else:
                self._continue(slot)

        self.post(close)

    def stop(self) -> None:
        """Refuses new jobs, and closes the handle after the others."""
        def begin() -> None:
            self._give_up_at = time.monotonic() + GRACE
            for job in self._running.values():
                self._interrupt(job)

        if not self.is_closed:
            self.is_closed = True
            self.post(begin)

    # Jobs

    def start(self, job: Job) -> None:
        slot = job.slot
        if self._give_up_at is not None or self._has_ended:
            _tell(job, None, ValueError("the client is closed"))
        elif slot is None:
            self._begin(job)
        elif slot.is_closing:
            _tell(job, None, ValueError(f"the {slot.name} has ended"))
        else:
            self._slots[slot] = None
            slot.queued.append(job)
            self._continue(slot)

    def _continue(self, slot: Slot) -> None:
        while slot.running is None and slot.queued:
            self._begin(slot.queued.popleft())
        if slot.running is None and slot.is_closing and slot in self._slots:
            del self._slots[slot]
            slot.free()

    def _begin(self, job: Job) -> None:
        if job.must_run or not (job.is_abandoned or (job.waiter and job.waiter.done())):
            self._advance(job, None, None)

    def _advance(self, job: Job, done: Any, error: Exception | None) -> None:
        """Runs the job up to its next request, or to its end."""
        if job.settings is not self._settings:
            self._apply(job.settings)
        try:
            while True:
                request = job.steps.throw(error) if error else job.steps.send(done)
                if request is None or not (error := self._submit(job, request)):
                    return
        except StopIteration as end:
            _tell(job, end.value, None)
        except Error as failure:
            _tell(job, None, failure.with_traceback(None))  # the caller's frames suffice
        except Exception as failure:
            _tell(job, None, failure)
        if job.tag:
            del self._running[job.tag]
            if job.slot:
                job.slot.running = None

    def _submit(self, job: Job, request: _c.Op | Task | list[_c.Op]) -> Error | None:
        if not job.tag:
            job.tag = next(self._tags)
            self._running[job.tag] = job
            if job.slot:
                job.slot.running = job
        job.request, error, self._has_submitted = request, self._error, True
        if isinstance(request, _c.Op):
            lib.flotilla_queue_submit(self._queue, request, job.tag, error)
        elif isinstance(request, Task):
            lib.flotilla_task_start(self._queue, request.function, request.arguments,
                                    len(request.arguments), job.tag, error)
            if job.is_abandoned or self._give_up_at or (job.slot and job.slot.is_closing):
                self._interrupt(job)
        else:
            for tag, op in enumerate(request, job.tag):
                if lib.flotilla_queue_submit(self._queue, op, tag, error):
                    break
        return error_of(error.code, error.message) if error.code else None

    def _interrupt(self, job: Job) -> None:
        if job.tag in self._running and isinstance(job.request, Task):
            lib.flotilla_task_interrupt(self._queue, job.tag)

    def _apply(self, settings: Settings) -> None:
        lib.flotilla_set_timeout(self.db, settings.timeout_ms)
        lib.flotilla_set_exactly_once(self.db, settings.exactly_once)
        lib.flotilla_set_staleness(self.db, settings.staleness_ms)
        lib.flotilla_set_at(self.db, settings.at)
        lib.flotilla_set_trace(self.db, settings.trace)
        self._settings = settings

    # The handle

    def _run_posted(self) -> None:
        while self._posted:
            try:
                action = self._posted.popleft()
            except IndexError:  # after the end, any thread runs them
                return
            action()

    def _work(self) -> int:
        """Returns the ms until it must be called again, unless `_fd` is readable; -1: no limit."""
        self._run_posted()
        self._has_submitted = False
        lib.flotilla_process(self.db)
        self._deliver()
        timeout_ms: int = 0 if self._has_submitted else lib.flotilla_timeout(self.db)
        if self._give_up_at and not 0 <= timeout_ms < _STOPPING_POLL_MS:
            return _STOPPING_POLL_MS
        return timeout_ms

    def _deliver(self) -> None:
        done, take = self._done, lib.flotilla_queue_take
        reference = byref(done)
        while take(self._queue, reference):
            if job := self._running.get(done.tag & -OPS_AT_ONCE):
                self._advance(job, done, self._failure(job, done) if done.code else None)
                if job.slot:
                    self._continue(job.slot)

    def _failure(self, job: Job, done: _c.Completion) -> Exception:
        if done.code == _c.CANCELLED and self.is_closed:
            return ValueError("the client is closed")
        if done.code == _c.CANCELLED and job.slot and job.slot.is_closing:
            return ValueError(f"the {job.slot.name} has ended")
        error = error_of(done.code, done.message)
        if isinstance(error, Conflict):
            error.value, error.version = value_of(done), done.version
        return error

    def _may_end(self) -> bool:
        if self._give_up_at is None:
            return False
        return not self._running or (time.monotonic() > self._give_up_at and all(
            job.is_abandoned or not job.waiter for job in self._running.values()))

    def _end(self) -> None:
        if self._is_ending:  # a finalizer has run meanwhile
            return
        self.is_closed = self._is_ending = True
        while self._running:
            lib.flotilla_end_tasks(self.db)
            self._has_submitted = False
            self._deliver()
            if not self._has_submitted:  # the exception of a signal handler has broken off the rest
                break
        while self._slots:
            self._slots.popitem()[0].free()
        lib.flotilla_queue_close(self._queue)
        lib.flotilla_close(self.db)
        self._has_ended = True
        self._run_posted()


def _tell(job: Job, result: object, error: Exception | None) -> None:
    waiter, job.waiter, job.is_abandoned = job.waiter, None, True
    if waiter is None or waiter.done():
        return
    try:
        if error is None:
            waiter.set_result(result)
        else:
            waiter.set_exception(error)
    except RuntimeError:  # the waiter's event loop is closed
        pass
