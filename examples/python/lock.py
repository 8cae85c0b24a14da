"""Lets one process at a time work on a report. Start several at once, and kill or pause one.

    python3 lock.py NAME SECONDS
"""
import sys
import time

import flotilla

if len(sys.argv) != 3:
    sys.exit(__doc__)
name, seconds = sys.argv[1], float(sys.argv[2])

# The lock is renewed in the background. If this process dies, it is free after `ttl` seconds.
with flotilla.connect(namespace="app") as db, db.lock("lock/report", ttl=5) as lock:
    report = db.get("report") or b"written by"
    print(f"{name} has the lock, with the token {lock.token}", flush=True)
    time.sleep(seconds)  # the work
    try:
        with db.begin() as tx:
            tx.check_lease(lock)  # a process that was paused for long must not write
            tx.put("report", report + b" " + name.encode())
    except flotilla.Conflict:
        sys.exit(f"{name} has lost the lock, and has written nothing")
