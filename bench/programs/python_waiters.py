"""The load of bench/waiters.sh, which describes the arguments and the output."""

import asyncio
import os
import sys
import time

import flotilla


async def main(what: str, count: int, seconds: float) -> None:
    db = await flotilla.connect_async(namespace="app")
    handovers = 0

    async def take_turns() -> None:
        nonlocal handovers
        while True:
            await (await db.lock(f"lock/{os.getpid()}")).revoke()
            handovers += 1

    tasks: list[asyncio.Task[object]] = []
    for i in range(count):
        wait = take_turns() if what == "lock" else (await db.watch(key=f"idle/{i}")).next()
        tasks.append(asyncio.create_task(wait))
    await asyncio.sleep(1)
    before, cpu = handovers, time.process_time()
    await asyncio.sleep(seconds)
    print(handovers - before, time.process_time() - cpu, handovers, flush=True)
    os._exit(int(any(task.done() for task in tasks)))


asyncio.run(main(sys.argv[1], int(sys.argv[2]), float(sys.argv[3])))
