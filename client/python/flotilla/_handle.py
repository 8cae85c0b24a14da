"""What clients and their objects hold of an engine. It stops when nobody holds it any longer."""

import functools
import os
import threading
import weakref
from collections.abc import Awaitable, Callable, Coroutine, Generator
from contextlib import AbstractAsyncContextManager
from ctypes import c_void_p
from typing import Any, NamedTuple, ParamSpec, TypeVar

from . import _c
from ._engine import Engine, Job, Settings, Slot, Steps, Task, calling, waiting_for
from .errors import checked

T = TypeVar("T")
C = TypeVar("C", bound=AbstractAsyncContextManager[Any])
P = ParamSpec("P")


class Handle:
    def __init__(self, kind: type[Engine], options: _c.Options) -> None:
        self._kind, self._options = kind, options
        self.kept: set[object] = set()  # what must not end just because nobody refers to it
        self._starting: dict[int, threading.RLock] = {}  # by pid: a child cannot use its parent's
        self._start()

    def _start(self) -> None:
        self._engine = self._kind(self._options)
        weakref.finalize(self, self._engine.stop).atexit = False

    @property
    def engine(self) -> Engine:
        if self._engine.pid != (pid := os.getpid()):
            if self._engine.is_closed:
                raise ValueError("the client is closed")
            with self._starting.setdefault(pid, threading.RLock()):
                if self._engine.pid != pid:
                    self._start()  # fork() copies no threads, and the C handle may be inside a call
        return self._engine

    def stop(self) -> None:
        self._engine.stop()

    async def close(self) -> None:
        self.stop()
        await self._engine.wait_closed()


class Scope(NamedTuple):
    """Where and how a client's calls run."""

    handle: Handle
    settings: Settings
    ns: int

    @property
    def db(self) -> int:
        """The C handle, for use in a job."""
        return self.handle.engine.db

    def run(self, steps: Steps[T]) -> Awaitable[T]:
        return self.handle.engine.run(Job(steps, self.settings))

    def wait(self, function: str, *arguments: object) -> Awaitable[None]:
        """Calls flotilla_FUNCTION(db, *arguments, error) as a task."""
        return self.run(waiting_for(Task(function, self.db, *arguments)))

    def now(self, function: Callable[..., Any], *arguments: object) -> Any:
        """Calls function(db, *arguments), which does not wait."""
        return self.handle.engine.run_now(
            Job(calling(function, self.db, *arguments), self.settings))


class Object:
    """A C object of a handle. The engine frees it: on request, as garbage, or with the handle."""

    def __init__(self, scope: Scope, name: str, close: Callable[[c_void_p], None]) -> None:
        self.scope, self._engine, self._slot = scope, scope.handle.engine, Slot(name, close)
        self.pointer = self._slot.pointer
        self.close = weakref.finalize(self, self._engine.release, self._slot)
        self.close.atexit = False

    @property
    def address(self) -> int:
        return self.pointer.value or 0

    @property
    def is_closed(self) -> bool:
        return self._engine.is_closed or not self.close.alive

    @property
    def is_open(self) -> bool:
        return not self.is_closed and self._engine.pid == os.getpid()

    def create(self, function: Callable[..., int], *arguments: object) -> None:
        """Calls function(db, ns, *arguments, &object, error), which does not wait."""
        self.now(checked, function, self._engine.db, self.scope.ns, *arguments, self.pointer)

    def creation(self, function: str, *arguments: object) -> Task:
        """The same as a task."""
        return Task(function, self._engine.db, self.scope.ns, *arguments, self.pointer)

    def run(self, steps: Steps[T], must_run: bool = False) -> Awaitable[T]:
        return self._engine.run(self._job(steps, must_run))

    def wait(self, function: str, *arguments: object) -> Awaitable[None]:
        """Calls flotilla_FUNCTION(object, *arguments, error) as a task."""
        return self.run(waiting_for(Task(function, self.address, *arguments)))

    def now(self, function: Callable[..., Any], *arguments: object) -> Any:
        """Calls a function that does not wait, after the object's other jobs."""
        return self._engine.run_now(self._job(calling(function, *arguments)))

    def detach(self, steps: Steps[object]) -> None:
        """Starts a job for which nobody waits."""
        engine, job = self._engine, Job(steps, self.scope.settings, self._slot)
        engine.post(lambda: engine.start(job))

    def interrupt(self) -> None:
        """Makes the job that is running end soon."""
        self._engine.interrupt(self._slot)

    def _job(self, steps: Steps[object], must_run: bool = False) -> Job:
        if self._engine.pid != os.getpid():
            raise ValueError(f"the {self._slot.name} belongs to the parent process")
        if not self.close.alive:
            raise ValueError(f"the {self._slot.name} has ended")
        return Job(steps, self.scope.settings, self._slot, must_run)


class Opening(Coroutine[Any, Any, C]):
    """A coroutine that `async with` also accepts: it then enters the result."""

    def __init__(self, coroutine: Coroutine[Any, Any, C]) -> None:
        self._coroutine = coroutine

    def __await__(self) -> Generator[Any, None, C]:
        return self._coroutine.__await__()

    def send(self, value: Any) -> Any:
        return self._coroutine.send(value)

    def throw(self, *exception: Any) -> Any:
        return self._coroutine.throw(*exception)

    def close(self) -> None:
        self._coroutine.close()

    async def __aenter__(self) -> C:
        self._result = await self._coroutine
        return self._result

    async def __aexit__(self, *exception: Any) -> None:
        await self._result.__aexit__(*exception)


def opening(function: Callable[P, Coroutine[Any, Any, C]]) -> Callable[P, Opening[C]]:
    @functools.wraps(function)
    def call(*arguments: P.args, **options: P.kwargs) -> Opening[C]:
        return Opening(function(*arguments, **options))

    return call
