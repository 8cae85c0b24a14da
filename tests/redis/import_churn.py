"""Changes large keys at random beside `flotilla redis import --follow`.

    import_churn.py SOURCE_PORT TARGET_PORT FINISH_FILE PROGRAM

Afterwards both sides must be equal. A few more changes must then cost only a few writes.
"""

import pathlib
import random
import subprocess
import sys
import time
from typing import Any, Callable

from redis import Redis

SIZE = 3000  # elements: more than a page
source: Any = Redis(port=int(sys.argv[1]))
target: Any = Redis(port=int(sys.argv[2]))
dice = random.Random(1)


def fill() -> None:
    batch = source.pipeline(transaction=False)
    batch.set("string", dice.randbytes(600_000))
    for i in range(SIZE):
        batch.rpush("list", i).sadd("set", i).hset("hash", i, i).zadd("zset", {i: i})
        batch.xadd("stream", {"n": i})
    batch.xgroup_create("stream", "group", 0).execute()


def change() -> None:
    n, do = dice.randrange(2 * SIZE), source.execute_command
    entry = dice.choice(source.xrange("stream", count=50))[0]
    do(*dice.choice([
        ("SETRANGE", "string", 110 * n, n), ("APPEND", "string", n),
        ("LPUSH", "list", n), ("RPUSH", "list", n), ("LPOP", "list"), ("RPOP", "list"),
        ("SADD", "set", n), ("SREM", "set", n), ("HSET", "hash", n, "new"), ("HDEL", "hash", n),
        ("ZADD", "zset", dice.random(), n), ("ZREM", "zset", n), ("ZPOPMIN", "zset"),
        ("EXPIRE", "zset", 1000 + n), ("PERSIST", "zset"),
        ("XADD", "stream", "MAXLEN", SIZE, "*", "n", n), ("XDEL", "stream", entry),
        ("XREADGROUP", "GROUP", "group", n % 3, "COUNT", 9, "STREAMS", "stream", ">"),
        ("XACK", "stream", "group", entry), ("XCLAIM", "stream", "group", "ada", 0, entry),
    ]))


def values(db: Any) -> list[Any]:
    return [db.get("string"), db.lrange("list", 0, -1), db.smembers("set"), db.hgetall("hash"),
            db.zrange("zset", 0, -1, withscores=True), db.pexpiretime("zset"), db.xrange("stream")]


def groups(db: Any) -> list[Any]:
    entries = {entry[0] for entry in db.xrange("stream")}
    pending = db.xpending_range("stream", "group", "-", "+", 100_000)
    return [db.xinfo_groups("stream")[0]["last-delivered-id"]] + [
        (row["message_id"], row["consumer"], row["times_delivered"])
        for row in pending if row["message_id"] in entries]


def calls(*names: str) -> int:
    stats = target.info("commandstats")
    return sum(stats.get(f"cmdstat_{name}", {"calls": 0})["calls"] for name in names)


def wait_for(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline and follower.poll() is None
        time.sleep(0.3)


fill()
follower = subprocess.Popen([sys.argv[4], "redis", "import", f"127.0.0.1:{sys.argv[1]}",
                             "--follow", "--finish-file", sys.argv[3], "--verify",
                             "--drop-dangling"])
try:
    for _ in range(1500):
        change()
        time.sleep(0.001)
    wait_for(lambda: values(source) == values(target))
    deletions, additions = calls("del"), calls("xadd")
    for _ in range(150):
        change()
    pathlib.Path(sys.argv[3]).touch()
    assert follower.wait() == 0
finally:
    follower.kill()
assert values(source) == values(target) and groups(source) == groups(target)
assert calls("del") == deletions and 0 < calls("xadd") - additions < 50, "keys were copied anew"
