"""The keys of import.sh.

    import_data.py fill PORT            writes keys of all types and sizes to databases 0 and 1
    import_data.py compare PORT PORT    fails if the two servers differ
"""

import random
import sys
from typing import Any

from redis import Redis


def fill(db: Any) -> None:
    dice = random.Random(1)
    do = db.pipeline(transaction=False).execute_command
    for i in range(2500):  # more than a page of SCAN
        do("SET", f"small:{i}", i)
    for size in (0, 16 * 1024 - 1, 16 * 1024, 5_000_000):
        do("SET", f"string:{size}", dice.randbytes(size))
    do("SET", b"\0\r\n\xff", b"\r\n\0")
    do("SET", "", "the empty key")
    for count, size in ((1, 0), (199, 8), (200, 8), (201, 8), (1000, 8), (30, 100_000)):
        items = [dice.randbytes(size) for _ in range(count)]
        name = f"{count}*{size}"
        for i, item in enumerate(items):
            do("RPUSH", f"list:{name}", item)
            do("SADD", f"set:{name}", item)
            do("HSET", f"hash:{name}", i, item)
            do("ZADD", f"zset:{name}", dice.choice([dice.random(), "inf", "-inf", 1e300, i]), item)
            do("XADD", f"stream:{name}", f"{i + 1}-{2 ** 64 - 1}", "a", item, "a", i)
    for key in ("small:1", "string:5000000", "list:1000*8", "zset:1*0", "stream:200*8"):
        do("EXPIRE", key, 3600)
    do("PEXPIREAT", "small:2", 2 ** 45 + 1)

    do("XGROUP", "CREATE", "stream:1000*8", "idle", "$")
    do("XGROUP", "CREATE", "stream:1000*8", "busy", 0)
    do("XGROUP", "CREATECONSUMER", "stream:1000*8", "busy", "new")
    do("XREADGROUP", "GROUP", "busy", "ada", "COUNT", 450, "STREAMS", "stream:1000*8", ">")
    do("XREADGROUP", "GROUP", "busy", "bob", "COUNT", 5, "STREAMS", "stream:1000*8", ">")
    do("XREADGROUP", "GROUP", "busy", "bob", "STREAMS", "stream:1000*8", 0)
    do("XACK", "stream:1000*8", "busy", f"2-{2 ** 64 - 1}")
    do("XDEL", "stream:1000*8", f"1000-{2 ** 64 - 1}")
    do("XGROUP", "CREATE", "stream:unused", "", 0, "MKSTREAM")
    do("XADD", "stream:trimmed", "MAXLEN", 0, "7-7", "a", 1)
    do("SELECT", 1)
    do("SET", "other", "database").execute()


def read_stream(db: Any, key: bytes) -> Any:
    do = db.execute_command
    info = do("XINFO", "STREAM", key)
    facts = {name: value for name, value in zip(info[::2], info[1::2]) if b"radix" not in name}
    content = [do("XRANGE", key, "-", "+"), facts]
    for group in do("XINFO", "GROUPS", key):
        pending = do("XPENDING", key, group[1], "-", "+", 10000)
        consumers = do("XINFO", "CONSUMERS", key, group[1])
        content += [group, [row[:2] + row[3:] for row in pending], [row[:4] for row in consumers]]
    return content


def read_all(port: str, number: int) -> dict[bytes, Any]:
    db: Any = Redis(port=int(port), db=number)
    readers = {
        b"set": db.smembers, b"hash": db.hgetall,
        b"list": lambda key: db.lrange(key, 0, -1),
        b"zset": lambda key: db.zrange(key, 0, -1, withscores=True),
        b"stream": lambda key: read_stream(db, key),
    }
    del db.response_callbacks["XRANGE"], db.response_callbacks["XPENDING"]  # keeps their lists
    keys, pipeline = sorted(db.scan_iter(count=1000)), db.pipeline(transaction=False)
    for key in keys:
        pipeline.get(key).pexpiretime(key)
    replies = pipeline.execute(raise_on_error=False)
    return {
        key: (value if isinstance(value, bytes) else readers[db.type(key)](key), expires)
        for key, value, expires in zip(keys, replies[::2], replies[1::2])
    }


if sys.argv[1] == "fill":
    fill(Redis(port=int(sys.argv[2])))
else:
    for database in (0, 1):
        want, have = (read_all(port, database) for port in sys.argv[2:])
        wrong = [key for key in want | have if want.get(key) != have.get(key)]
        assert want and not wrong, f"{wrong[:9]}: {str(have.get(wrong[0]))[-500:]}"
