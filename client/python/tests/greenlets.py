"""Uses the client under gevent. test_process.py runs it, because gevent changes a whole process."""

import contextlib
import importlib
import os
import sys
import time
from types import FrameType

try:
    importlib.import_module("gevent.monkey").patch_all()
except ImportError:
    sys.exit(77)
gevent, flotilla, fixture = map(importlib.import_module, ["gevent", "flotilla", "fixture"])


def count_turns() -> int:
    """A wait that blocks the process for a quarter of a second would leave 2 or 3."""
    turns, end = 0, time.monotonic() + 0.5
    while time.monotonic() < end:
        gevent.sleep(0.001)
        turns += 1
    return turns


db = flotilla.connect(namespace=sys.argv[1], timeout=fixture.PATIENCE)
held = db.lock("lock")
waits = [gevent.spawn(next, db.watch("k")), gevent.spawn(db.lock, "lock")]
killed = gevent.spawn(db.lock, "lock")
assert count_turns() > 10
killed.kill()
with fixture.paused_node():
    waits += [gevent.spawn(db.get, "none"), gevent.spawn(flotilla.connect)]
    assert count_turns() > 10

if (child := os.fork()) == 0:  # it inherits the greenlets, as a worker of gunicorn does
    for wait in waits:
        wait.kill()
    db.put("k", "of the child")
    os._exit(0)
assert os.waitpid(child, 0)[1] == 0
held.revoke()
event, lock, *_ = (wait.get(timeout=fixture.PATIENCE) for wait in waits)
assert event.value == b"of the child"
lock.revoke()
db.lock("lock", wait=fixture.PATIENCE)


def interrupt(frame: FrameType, event: str, _: object) -> None:
    """Raises where a signal handler may: in the client's own greenlet."""
    if event == "call" and frame.f_code.co_name == "_deliver":
        raise KeyboardInterrupt  # that also removes this hook


with contextlib.suppress(KeyboardInterrupt), gevent.Timeout(fixture.PATIENCE):
    sys.setprofile(interrupt)
    db.get("k")
    sys.exit("Ctrl-C was lost")
assert db.get("k") == b"of the child"
db.close()
