"""A queue with any number of workers. The job of a worker that dies goes to another one.

    python3 work_queue.py add TEXT... | work SECONDS_PER_JOB
"""
import sys
import time

import flotilla


def claim(tx: flotilla.Transaction, lease: flotilla.Lease) -> flotilla.Row | None:
    """Returns the oldest job that no worker has. The claim ends with this worker's lease."""
    claimed = {row.value for row in tx.scan("queue/claim/")}
    for job in tx.scan("queue/job/", limit=len(claimed) + 1):
        if job.key not in claimed:
            tx.put(b"queue/claim/" + job.key, job.key, lease=lease)
            return job
    return None


def work(db: flotilla.Client, lease: flotilla.Lease, seconds: float) -> None:
    while job := db.transaction(lambda tx: claim(tx, lease)):
        time.sleep(seconds)  # the work
        with db.begin() as tx:
            tx.check_lease(lease)
            tx.delete(job.key)
            tx.delete(b"queue/claim/" + job.key)
        print("done:", job.value.decode(), flush=True)


with flotilla.connect(namespace="app") as db:
    match sys.argv[1:]:
        case ["add", *texts]:
            for text in texts:
                db.put(f"queue/job/{db.increment('last-job'):020}", text)
        case ["work", seconds]:
            with db.lease(ttl=5) as lease, db.watch("queue/") as changes:
                work(db, lease, float(seconds))
                for _ in changes:  # a job may be new, or free again
                    work(db, lease, float(seconds))
        case _:
            sys.exit(__doc__)
