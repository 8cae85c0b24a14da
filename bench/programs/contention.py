"""Runs transactions that conflict: each of 32 clients reads 20 of 50 keys, and increments two.

    contention.py NAMESPACE SECONDS

Prints the commits per second, the failed transactions, and the commits of the slowest client.
"""

import asyncio
import random
import sys
import time
from dataclasses import dataclass

import flotilla

CLIENTS = 32
KEYS = [f"k{i:02}" for i in range(50)]


@dataclass
class Counts:
    commits: int = 0
    failures: int = 0


async def run_client(namespace: str, end: float) -> Counts:
    counts = Counts()

    async def increment(tx: flotilla.AsyncTransaction) -> None:
        for key, value in zip(chosen[:2], await tx.get_many(chosen)):
            tx.put(key, str(int(value or 0) + 1))

    async with flotilla.connect_async(namespace=namespace) as db:
        while time.monotonic() < end:
            chosen = random.sample(KEYS, 20)
            try:
                await db.transaction(increment)
                counts.commits += 1
            except flotilla.Error:
                counts.failures += 1
    return counts


async def main(namespace: str, seconds: float) -> None:
    began = time.monotonic()
    end = began + seconds
    clients = await asyncio.gather(*(run_client(namespace, end) for _ in range(CLIENTS)))
    commits = [counts.commits for counts in clients]
    rate = round(sum(commits) / (time.monotonic() - began))
    print(rate, sum(counts.failures for counts in clients), min(commits))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], float(sys.argv[2])))
