"""Prints the gets per second of 100 tasks in one process, and its CPU time for one in microseconds.

    python_gets.py asyncio | to_thread | blocking SECONDS

`to_thread` uses the blocking client from the tasks. `blocking` is one caller without asyncio.
"""

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable

import flotilla

TASKS = 100
VALUE = bytes(128)


async def in_tasks(get: Callable[[str], Awaitable[bytes | None]], end: float) -> int:
    async def task(key: str) -> int:
        count = 0
        while time.monotonic() < end:
            assert await get(key) == VALUE
            count += 1
        return count

    return sum(await asyncio.gather(*(task(f"key/{i}") for i in range(TASKS))))


async def count_gets(way: str, db: flotilla.Client, end: float) -> int:
    if way == "asyncio":
        async with flotilla.connect_async() as client:
            return await in_tasks(client.get, end)
    if way == "to_thread":
        return await in_tasks(lambda key: asyncio.to_thread(db.get, key), end)
    count = 0
    while time.monotonic() < end:
        assert db.get("key/0") == VALUE
        count += 1
    return count


def main(way: str, seconds: float) -> None:
    with flotilla.connect() as db:
        with db.batch() as batch:
            for i in range(TASKS):
                batch.put(f"key/{i}", VALUE)
        began, cpu = time.monotonic(), time.process_time()
        count = asyncio.run(count_gets(way, db, began + seconds))
        print(count / (time.monotonic() - began), (time.process_time() - cpu) / count * 1e6)


main(sys.argv[1], float(sys.argv[2]))
