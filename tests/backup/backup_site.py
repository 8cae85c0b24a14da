"""The writers of backup_site.sh, and the checks of what they leave in a restored cluster.

    backup_site.py run RECEIPTS SEED | check RECEIPTS MOMENT | lacking RECEIPTS TIME

Three writers number their writes: keys in "default", users in the table of "shop", and jobs of
BullMQ. RECEIPTS has the wall time at which each write began, and at which it was acknowledged.
A fourth writer changes and removes a few other users, who compete for their emails.

`run` prints a line whenever all four have made progress. `lacking` prints for how many seconds
before TIME acknowledged writes are missing. Times are seconds since 1970.
"""

import itertools
import json
import os
import random
import re
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import redis

import flotilla
from flotilla import _msgpack, keys

MARGIN = 1.0  # seconds around a moment in which a write may be there or not
PAUSE = 0.04
NOT_ACKNOWLEDGED = flotilla.Unavailable, flotilla.Aborted, flotilla.Undetermined
BULLMQ = Path(__file__).resolve().parent.parent / "redis/programs/with_bullmq.cjs"
LISTS = "wait", "paused", "active"
SORTED_SETS = "prioritized", "delayed", "completed", "failed"
Times = dict[tuple[str, int], float]


def connect(namespace: str) -> flotilla.Client:
    return flotilla.connect(namespace=namespace, timeout=30)


def key_of(number: int) -> str:
    return f"{number % 10}/{number}"  # so that all regions get writes


def user_of(number: int) -> dict[str, object]:
    return {"id": number, "email": f"{number % 10}.{number}@shop", "city": f"city{number % 7}"}


def run(receipts: str, seed: str) -> None:
    notes = os.open(receipts, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    default, shop, dice = connect("default"), connect("shop"), random.Random(seed)
    producer = subprocess.Popen(["node", BULLMQ, "produce"], text=True, bufsize=1,
                                stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def add_job(number: int) -> None:
        assert producer.stdin and producer.stdout
        print(number, file=producer.stdin)
        assert producer.stdout.readline() == f"{number}\n", "the producer has ended"

    def change_rival(_: int) -> None:
        user = user_of(dice.randrange(30)) | {"id": -dice.randint(1, 20)}
        user["email"] = f"{user['email']}.rival"
        try:
            if dice.random() < 0.2:
                shop.call("remove", user["id"])
            else:
                shop.call("save", user)
        except flotilla.Refused as refusal:
            assert "the email is taken" in str(refusal), refusal

    writers: dict[str, Callable[[int], object]] = {
        "key": lambda number: default.put(key_of(number), str(number)),
        "user": lambda number: shop.call("save", user_of(number)),
        "job": add_job,
        "rival": change_rival,
    }
    counts = dict.fromkeys(writers, 0)

    def keep_writing(kind: str) -> None:
        for number in itertools.count(1):
            os.write(notes, f"begun {kind} {number} {time.time()}\n".encode())
            try:
                writers[kind](number)
                os.write(notes, f"acknowledged {kind} {number} {time.time()}\n".encode())
                counts[kind] += 1
            except NOT_ACKNOWLEDGED:
                pass
            time.sleep(PAUSE)

    threads = [threading.Thread(target=keep_writing, args=[kind], daemon=True) for kind in writers]
    for thread in threads:
        thread.start()
    shown = counts.copy()
    while all(thread.is_alive() for thread in threads):
        if all(counts[kind] > shown[kind] for kind in writers):
            shown = counts.copy()
            print("progress", flush=True)
        time.sleep(0.1)
    sys.exit("a writer has ended")


def stored_keys() -> set[int]:
    rows = {row.key.decode(): int(row.value) for row in connect("default").scan()}
    assert all(key == key_of(number) for key, number in rows.items()), rows
    return set(rows.values())


def decode(value: bytes) -> Any:
    return _msgpack.unpack(b"\x91" + value, text=True)[0]  # it reads only arrays


def stored_users() -> set[int]:
    """Checks that the indexes have exactly the entries of the rows."""
    parts: dict[object, dict[bytes, bytes]] = {}
    for row in connect("shop").transaction(lambda tx: tx.scan()):
        parts.setdefault(keys.decode(row.key, text=True)[0], {})[row.key] = row.value
    users = {key: decode(value) for key, value in parts["users"].items()}
    by_email, by_city = {}, {}
    for key, user in users.items():
        number = user["id"]
        assert key == keys.encode("users", number), user
        assert number < 0 or user == user_of(number), user
        by_email[keys.encode("users.by_email", user["email"])] = keys.encode(number)
        by_city[keys.encode("users.by_city", user["city"], number)] = keys.encode(number)
    assert len(by_email) == len(users), "two users have the same email"
    for name, entries in ("users.by_email", by_email), ("users.by_city", by_city):
        wrong = entries.items() ^ parts.get(name, {}).items()
        assert not wrong, f"missing or stray: {[keys.decode(key) for key, _ in wrong]}"
    return {user["id"] for user in users.values() if user["id"] > 0}


def job_states() -> dict[int, str]:
    """Checks that each job is in exactly one state, and has its data."""
    db = redis.Redis("127.0.0.1", int(os.environ["REDIS_PORT"]), decode_responses=True)
    members = db.pipeline()
    for state in LISTS:
        members.lrange(f"bull:jobs:{state}", 0, -1)
    for state in SORTED_SETS:
        members.zrange(f"bull:jobs:{state}", 0, -1)
    states: dict[int, str] = {}
    for state, names in zip(LISTS + SORTED_SETS, members.execute()):
        for number in (int(name.removeprefix("job-")) for name in names):
            assert number not in states, f"job {number} is {states[number]} and {state}"
            states[number] = state
    hashes = (re.fullmatch(r"bull:jobs:job-(\d+)", key) for key in db.scan_iter(count=1000))
    wrong = states.keys() ^ {int(found[1]) for found in hashes if found}
    assert not wrong, f"these jobs have only a state or only data: {wrong}"
    fields = db.pipeline(transaction=False)
    for number in states:
        fields.hmget(f"bull:jobs:job-{number}", "data", "returnvalue")
    for (number, state), (data, result) in zip(states.items(), fields.execute()):
        assert json.loads(data) == {"number": number}, f"job {number} has the data {data}"
        expected = str(2 * number) if state == "completed" else None
        assert result == expected, f"job {number} is {state} with the result {result}"
    return states


def stored() -> set[tuple[str, int]]:
    found = {"key": stored_keys(), "user": stored_users(), "job": set(job_states())}
    return {(kind, number) for kind, numbers in found.items() for number in numbers}


def read_receipts(receipts: str) -> tuple[Times, Times]:
    times: dict[str, Times] = {"begun": {}, "acknowledged": {}}
    for event, kind, number, at in map(str.split, Path(receipts).read_text().splitlines()):
        if kind != "rival":
            times[event][kind, int(number)] = float(at)
    return times["begun"], times["acknowledged"]


def check(receipts: str, moment: float) -> None:
    (begun, acknowledged), writes = read_receipts(receipts), stored()
    due = {write for write, at in acknowledged.items() if at < moment - MARGIN}
    allowed = {write for write, at in begun.items() if at <= moment + MARGIN}
    assert len({kind for kind, _ in due}) == 3, "the moment is too early to show anything"
    assert due <= writes, f"{len(due - writes)} writes are missing, such as {min(due - writes)}"
    late = writes - allowed
    assert not late, f"{len(late)} writes are of a later time, such as {min(late)}"
    print(f"{len(writes)} writes")


def lacking(receipts: str, end: float) -> None:
    (_, acknowledged), writes = read_receipts(receipts), stored()
    first = min((at for write, at in acknowledged.items() if write not in writes), default=end)
    print(f"{max(end - first, 0):.1f}")


match sys.argv[1:]:
    case ["run", path, first_seed]:
        run(path, first_seed)
    case ["check", path, seconds]:
        check(path, float(seconds))
    case ["lacking", path, seconds]:
        lacking(path, float(seconds))
    case _:
        sys.exit(__doc__)
