"""RQ, with its scheduler."""

import sys
import time
from datetime import timedelta

from redis import Redis
from rq import Queue, Retry, Worker

import jobs

queue = Queue(connection=Redis(port=jobs.PORT))

if sys.argv[1] == "work":
    Worker([queue], connection=queue.connection).work(with_scheduler=True, logging_level="WARNING")
else:
    added = {}
    for number in map(int, sys.stdin):
        if jobs.is_delayed(number):
            added[number] = queue.enqueue_in(timedelta(seconds=1), jobs.do, number, retry=Retry(1))
        else:
            added[number] = queue.enqueue(jobs.do, number, retry=Retry(1))
        print(number, flush=True)
    deadline = time.monotonic() + 120
    for number, job in added.items():
        while not job.is_finished:
            assert time.monotonic() < deadline, f"job {number} is {job.get_status()}"
            time.sleep(0.1)
        assert job.return_value() == number * 2
    assert len(queue) == 0 and queue.failed_job_registry.count == 0
