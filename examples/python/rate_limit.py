"""A rate limiter for an asyncio service: each user may make LIMIT requests in a window.

    python3 rate_limit.py USER COUNT        makes COUNT requests at once
"""

import asyncio
import sys

import flotilla

LIMIT, WINDOW_SECONDS = 10, 60


async def is_allowed(db: flotilla.AsyncClient, user: str) -> bool:
    # One atomic step. With keep, only the window's first request sets the time to live.
    return await db.increment("rate/" + user, ttl=WINDOW_SECONDS, keep=True) <= LIMIT


async def main(user: str, count: int) -> None:
    async with flotilla.connect_async(namespace="app") as db:
        answers = await asyncio.gather(*(is_allowed(db, user) for _ in range(count)))
        left = await db.ttl("rate/" + user) or 0
        print(f"{sum(answers)} of {count} allowed; the window ends in {left:.0f} s")


asyncio.run(main(sys.argv[1], int(sys.argv[2])))
