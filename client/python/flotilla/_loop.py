"""The engine of the asyncio client. It runs in callbacks of the event loop, without a thread."""

import asyncio
import contextlib
import os
from typing import Any

from . import _c
from ._engine import Engine, Job
from .errors import Error


class LoopEngine(Engine):
    _is_woken: bool  # a call of _turn() is scheduled

    def __init__(self, options: _c.Options) -> None:
        super().__init__(options)
        self._attach(asyncio.get_running_loop())

    def __del__(self) -> None:
        """Runs if the loop has ended before the engine."""
        if not self._has_ended and self.pid == os.getpid():
            self._end()

    async def run(self, job: Job) -> Any:
        if asyncio.get_running_loop() is not self._loop:
            self._change_loop()
        job.waiter = future = self._loop.create_future()
        self.start(job)
        if not self._is_woken and self._has_submitted:
            self._wake()
        try:
            return await future
        except BaseException as error:
            if not isinstance(error, Error):  # Ctrl-C may have hit _turn() before it has begun
                self._is_woken = False
            self.leave(job)
            del future  # the traceback of its exception refers to this frame
            raise

    def run_now(self, job: Job) -> Any:
        if asyncio._get_running_loop() is not self._loop:
            self._change_loop()
        job.waiter = future = self._loop.create_future()
        self.start(job)
        job.waiter = None
        return future.result() if future.done() else None

    async def wait_closed(self) -> None:
        if not self._has_ended and self.pid == os.getpid():
            if asyncio.get_running_loop() is not self._loop:
                self._change_loop()
            self._is_woken = False  # as in run()
            self._wake()
            await self._ended.wait()

    def _attach(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop, self._ended, self._is_woken = loop, asyncio.Event(), False
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = 0.0
        if not self._has_ended:
            loop.add_reader(self._fd, self._turn)
            self._wake()

    def _change_loop(self) -> None:
        """A client may outlive its loop, as between two calls of asyncio.run()."""
        if not self._loop.is_closed():
            raise RuntimeError("the client belongs to another event loop or thread: call "
                               "connect_async() in each loop, or connect() for threads")
        if loop := asyncio._get_running_loop():
            self._attach(loop)

    def _wake(self) -> None:
        if self._has_ended:
            self._run_posted()
        elif asyncio._get_running_loop() is self._loop:
            if not self._is_woken:  # one turn sends the requests of all tasks
                self._is_woken = True
                self._loop.call_soon(self._turn)
        elif self._loop.is_closed():
            if self.is_closed:
                self._end()
        else:
            with contextlib.suppress(RuntimeError):  # it has been closed just now
                self._loop.call_soon_threadsafe(self._turn)

    def _turn(self) -> None:
        if self._has_ended:
            return
        self._is_woken = False
        timeout_ms = self._work()
        if self._may_end():
            self._loop.remove_reader(self._fd)
            if self._timer:
                self._timer.cancel()
            self._end()
            self._ended.set()
        elif timeout_ms == 0:
            self._wake()
        elif timeout_ms > 0:
            self._turn_by(self._loop.time() + timeout_ms / 1000)

    def _turn_by(self, due: float) -> None:
        """Keeps a timer that is early: most turns then need no new one."""
        if self._timer:
            if self._loop.time() < self._timer_at <= due + 0.001:
                return
            self._timer.cancel()
        self._timer, self._timer_at = self._loop.call_at(due, self._time_is_over), due

    def _time_is_over(self) -> None:
        self._timer = None
        self._turn()
