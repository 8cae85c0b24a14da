"""Celery, with Redis as its broker and for its results."""

import sys
import time

from celery import Celery

import jobs

app = Celery("jobs", broker=jobs.URL, backend=jobs.URL)
app.conf.task_acks_late = True
do = app.task(jobs.do, name="do", autoretry_for=(RuntimeError,), default_retry_delay=1)

if sys.argv[1] == "work":
    app.worker_main(["worker", "--concurrency=2", "--loglevel=warning"])
else:
    results = {}
    for number in map(int, sys.stdin):
        results[number] = do.apply_async((number,), countdown=1 if jobs.is_delayed(number) else 0)
        print(number, flush=True)
    for number, result in results.items():
        assert result.get(timeout=120) == number * 2
    deadline = time.monotonic() + 60
    while not app.control.ping(timeout=10, limit=1):  # by pub/sub
        assert time.monotonic() < deadline, "the worker does not answer"
