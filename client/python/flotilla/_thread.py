"""The engine of the blocking client, and how that client is made of the asyncio one.

    callers --post--> the engine's thread --> the C handle

Callers only wait, in Python: they may be on any thread, and Ctrl-C reaches them at once. Nothing
waits in C, so under gevent the thread can be a greenlet.
"""

import functools
import inspect
import os
import select
import sys
import threading
import weakref
from collections.abc import Callable, Coroutine
from typing import Any, Concatenate, ParamSpec, TypeVar

from . import _c
from ._engine import GRACE, Engine, Job

T = TypeVar("T")
W = TypeVar("W")
P = ParamSpec("P")


class _Outcome:
    def __init__(self) -> None:
        self._result: Any = None
        self._error: BaseException | None = None
        self._pending = threading.Lock()
        self._pending.acquire()

    def done(self) -> bool:
        return False

    def set_result(self, result: Any) -> None:
        self._result = result
        self._pending.release()

    def set_exception(self, error: BaseException) -> None:
        self._error = error
        self._pending.release()

    def wait(self) -> Any:
        self._pending.acquire()
        try:
            if self._error:
                raise self._error
            return self._result
        finally:
            self._error = None  # its traceback refers to this object


class ThreadEngine(Engine):
    def __init__(self, options: _c.Options) -> None:
        self._woken, self._waker = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        for fd in self._woken, self._waker:
            weakref.finalize(self, os.close, fd).atexit = False
        super().__init__(options)
        self._thread = threading.Thread(target=self._serve, name="flotilla", daemon=True)
        try:
            self._thread.start()
        except RuntimeError:
            self._end()
            raise

    async def run(self, job: Job) -> Any:
        """Blocks, and so is never suspended."""
        return self.run_now(job)

    def run_now(self, job: Job) -> Any:
        if threading.current_thread() is self._thread:
            raise RuntimeError("a finalizer that runs in the client's own thread cannot use it")
        job.waiter = outcome = _Outcome()
        try:
            self.post(lambda: self.start(job))
            return outcome.wait()
        except BaseException:
            self.leave(job)
            raise

    async def wait_closed(self) -> None:
        if self._thread is not threading.current_thread() and self.pid == os.getpid():
            self._thread.join(2 * GRACE)  # the call of another thread may take long

    def _wake(self) -> None:
        if self._has_ended:
            self._run_posted()
            return
        try:
            os.write(self._waker, b".")
        except BlockingIOError:  # the pipe is full, so the thread wakes anyway
            pass

    def _serve(self) -> None:
        while True:
            try:
                return self._work_until_end()
            except (KeyboardInterrupt, SystemExit) as error:  # signal handlers run in any greenlet
                if "gevent" not in sys.modules:
                    raise
                sys.modules["gevent"].get_hub().handle_system_error(type(error), error)

    def _work_until_end(self) -> None:
        poll = select.poll()
        poll.register(self._woken, select.POLLIN)
        poll.register(self._fd, select.POLLIN)
        while True:
            timeout_ms = self._work()
            if self._may_end():
                return self._end()
            ready = poll.poll(timeout_ms)
            if self.pid != os.getpid():  # fork() copies greenlets, and threading forgets them
                threading.Event().wait()
            if any(fd == self._woken for fd, _ in ready):
                os.read(self._woken, 4096)


def finish(call: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that waits only for a ThreadEngine."""
    try:
        call.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a call of the blocking client was suspended")


def forwarded(method: Callable[Concatenate[Any, P], T]) -> Callable[Concatenate[Any, P], T]:
    """Makes a method that calls `method` of `self._async`."""
    @functools.wraps(method)
    def call(self: Any, /, *arguments: P.args, **options: P.kwargs) -> T:
        return method(self._async, *arguments, **options)

    return call


def blocking(method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]
             ) -> Callable[Concatenate[Any, P], T]:
    """The same for a method that has to be awaited."""
    @functools.wraps(method)
    def call(self: Any, /, *arguments: P.args, **options: P.kwargs) -> T:
        return finish(method(self._async, *arguments, **options))

    return call


def returning(wrap: Callable[[T], W], method: Callable[Concatenate[Any, P], T]
              ) -> Callable[Concatenate[Any, P], W]:
    """Gives the result of a method its blocking form."""
    @functools.wraps(method)
    def call(self: Any, /, *arguments: P.args, **options: P.kwargs) -> W:
        return wrap(method(self, *arguments, **options))

    signature = inspect.signature(method)  # else help() would name the asyncio form
    setattr(call, "__signature__", signature.replace(return_annotation=signature.empty))
    return call
