"""The producers and workers of tests/apps/work_queue.sh.

    queue_workers.py SEED PAUSE

No call may fail: the timeout outlasts every fault. So the answers must account for each job and
each of its attempts. Prints a line whenever every producer and the workers have made progress, and
ends at SIGTERM.
"""

import json
import os
import random
import signal
import sys
import threading
import time
import traceback
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import flotilla

PRODUCERS, WORKERS, BACKLOG_MAX = 2, 6, 200
stop = threading.Event()
pushed = [0] * PRODUCERS
popped: list[tuple[str, int]] = []  # job and attempt
finished: list[str] = []


def connect() -> flotilla.Client:
    return flotilla.connect(namespace="work", timeout=300)


def produce(me: int, pause: float) -> None:
    db = connect()
    while not stop.wait(pause):
        if sum(pushed) - len(finished) < BACKLOG_MAX:
            db.call("push", "mail", f"{me}/{pushed[me]}")
            pushed[me] += 1


def work(dice: random.Random) -> None:
    db = connect()
    while True:
        receipt, job, attempt = db.call("pop", "mail", "1s", text=True)
        if job == "stop":
            return
        popped.append((job, attempt))
        if attempt > 1 or len(popped) > 1 and dice.random() > 0.1:  # else the timer runs
            with suppress(flotilla.Refused):
                db.call("finish", receipt)
                finished.append(job)


def main(seed: str, pause: float) -> None:
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    db, pool = connect(), ThreadPoolExecutor(PRODUCERS + WORKERS)
    producers = [pool.submit(produce, me, pause) for me in range(PRODUCERS)]
    workers = [pool.submit(work, random.Random(f"{seed}/{me}")) for me in range(WORKERS)]
    shown = [0] * (PRODUCERS + 1)
    while not stop.wait(0.1):
        for future in producers + workers:
            if future.done() and not stop.is_set():
                future.result()
        if all(now > then for now, then in zip([*pushed, len(finished)], shown)):
            shown = [*pushed, len(finished)]
            print("progress", len(finished), flush=True)
    for future in producers:
        future.result()

    def open_jobs(tx: flotilla.Transaction) -> list[flotilla.Row]:
        return tx.scan(prefix="mail/ready/") + tx.scan(prefix="mail/taken/")

    deadline = time.monotonic() + 60
    while left := db.transaction(open_jobs):
        assert time.monotonic() < deadline, f"{len(left)} jobs are stuck: {left[:5]}"
        time.sleep(0.2)
    failed = [json.loads(row.value)["body"] for row in db.scan(prefix="mail/failed/")]
    for _ in workers:
        db.call("push", "mail", "stop")
    for future in workers:
        future.result(60)

    jobs = Counter(f"{me}/{n}" for me in range(PRODUCERS) for n in range(pushed[me]))
    ended, attempts = Counter(finished + failed), Counter(job for job, _ in popped)
    assert ended == jobs, f"lost: {list(jobs - ended)[:9]}, repeated: {list(ended - jobs)[:9]}"
    expected = {(job, n + 1) for job, count in attempts.items() for n in range(count)}
    assert set(popped) == expected, f"pops that nobody got: {sorted(expected - set(popped))[:9]}"
    assert len(popped) > len(jobs), "no timer has run"
    print(f"queue: jobs {len(jobs)}, retries {len(popped) - len(jobs)}, failed {len(failed)}")


try:
    main(sys.argv[1], float(sys.argv[2]))
except Exception:
    traceback.print_exc()
    os._exit(1)  # workers may still wait
