"""Commands, and waits with limits that are generous enough for a busy machine."""

import asyncio
import os
import time
from collections.abc import Awaitable, Callable
from typing import TypeVar

import flotilla

PROGRAM = os.environ["FLOTILLA"]
PATIENCE_SECONDS = 180
LONG_PATIENCE_SECONDS = 1800  # for work on all data
T = TypeVar("T")


class Failure(Exception):
    """The cluster has not done what it should."""


def require(condition: object, otherwise: str) -> None:
    if not condition:
        raise Failure(otherwise)


async def command(*arguments: object, program: object = PROGRAM) -> str:
    """Runs the program, and returns its output."""
    words = list(map(str, [program, *arguments]))
    process = await asyncio.create_subprocess_exec(
        *words, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE)
    try:
        output, errors = await asyncio.wait_for(process.communicate(), LONG_PATIENCE_SECONDS)
    finally:
        if process.returncode is None:
            process.kill()
    require(process.returncode == 0, f"{' '.join(words)}: {(errors + output).decode()[-1000:]}")
    return output.decode()


async def eventually(attempt: Callable[[], Awaitable[T]],
                     passing: tuple[type[Exception], ...] = (Failure, flotilla.Error),
                     seconds: float = PATIENCE_SECONDS) -> T:
    """Repeats the attempt while it raises one of the `passing` errors."""
    deadline, pause = time.monotonic() + seconds, 0.05
    while True:
        try:
            return await attempt()
        except passing:
            if time.monotonic() > deadline:
                raise
        await asyncio.sleep(pause)
        pause = min(2 * pause, 1)


async def retried(request: Callable[[], Awaitable[T]]) -> T:
    """Repeats an idempotent request after the errors that a restart may cause."""
    return await eventually(request, (flotilla.Undetermined, flotilla.Unavailable))
