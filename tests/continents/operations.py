"""What a client in Europe does with European keys, by every API."""
import contextlib
import http.client
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from typing import NamedTuple

import flotilla
from network import ip
from world import Redis, World

Operations = dict[str, Callable[[], object]]

# These need another continent by their nature.
DISTANT = {"timestamp", "snapshot, namespace also abroad", "Redis SCAN"}


def library(w: World) -> Operations:
    db = w.connect()
    shop, eushop = db.namespace("shop"), db.namespace("eushop")
    stale = w.connect("ams,par").options(staleness=60)

    def increment(*keys: str) -> None:
        def body(tx: flotilla.Transaction) -> None:
            for key in keys:
                tx.put(key, str(int(tx.get(key) or 0) + 1))
        shop.transaction(body)

    def watch() -> None:
        with shop.watch("eu/w") as changes:
            shop.put("eu/w", "x")
            if changes.next(10) is None:
                raise OSError("no event")

    def new_client(namespace: str, with_password: bool = False) -> None:
        with w.connect("ams,par,fra", with_password, namespace=namespace) as new:
            new.get("eu/a")

    return {
        "put": lambda: db.put("eu/a", "1"),
        "get": lambda: db.get("eu/a"),
        "stale get at a follower": lambda: stale.get("eu/a"),
        "scan": lambda: list(db.scan("eu/")),
        "put with a time to live": lambda: shop.put("eu/t", "1", ttl=60),
        "transaction, one region": lambda: increment("eu/b", "eu/c"),
        "transaction, two regions": lambda: increment("eu/d", "eu/z"),
        "procedure, one region": lambda: shop.call("bump", "eu/e"),
        "procedure, two regions": lambda: shop.call("bump", "eu/f", "eu/y"),
        "snapshot, namespace only in Europe": lambda: eushop.snapshot().get("eu/a"),
        "snapshot, namespace also abroad": lambda: shop.snapshot().get("eu/a"),
        "snapshot of 2 s ago, also abroad": lambda: shop.snapshot(ago=2).get("eu/a"),
        "lock and unlock": lambda: shop.lock(f"eu/lock{uuid.uuid4()}", wait=10).revoke(),
        "watch": watch,
        "timestamp": lambda: db.timestamps(1),
        "new client, certificate": lambda: new_client("default"),
        "new client, password": lambda: new_client("default", with_password=True),
        "new client, namespace by name": lambda: new_client("shop"),
    }


def front_doors(w: World, node: str = "ams") -> Operations:
    """Redis and HTTP, each time on a new connection to this node."""
    def redis(*commands: tuple[object, ...], with_password: bool = False) -> None:
        with contextlib.closing(Redis(w, node, with_password)) as r:
            for words in commands:
                r(*words)

    def post() -> None:
        connection = http.client.HTTPSConnection(ip(node), 7780, timeout=10, context=w.tls())
        with contextlib.closing(connection):
            connection.request("POST", "/v1/txn?namespace=shop", '{"writes": [{"add": "eu/h"}]}', {
                "Content-Type": "application/json", "Idempotency-Key": str(uuid.uuid4())})
            response = connection.getresponse()
            if response.status != 200:
                raise OSError(f"{response.status} {response.read()!r}")

    return {
        "Redis SET": lambda: redis(("SET", "eu:a", 1)),
        "Redis GET, password": lambda: redis(("GET", "eu:a"), with_password=True),
        "Redis MULTI, two regions":
            lambda: redis(("MULTI",), ("INCR", "eu:b"), ("INCR", "eu:z"), ("EXEC",)),
        "Redis EVAL": lambda: redis(("EVAL", "return redis.call('INCR', KEYS[1])", 1, "eu:e")),
        "Redis EVAL without keys": lambda: redis(("EVAL", "return redis.call('GET', 'eu:a')", 0)),
        "Redis FCALL of a library": lambda: redis(("FCALL", "bump", 1, "eu:f")),
        "Redis FCALL in MULTI, two regions":
            lambda: redis(("MULTI",), ("FCALL", "bump", 2, "eu:g", "eu:y"), ("EXEC",)),
        "Redis RPUSH and BLPOP": lambda: redis(("RPUSH", "eu:q", "job"), ("BLPOP", "eu:q", 5)),
        "Redis SCAN": lambda: redis(("SCAN", 0, "MATCH", "eu:*")),
        "HTTP with an Idempotency-Key": post,
    }


class Attempt(NamedTuple):
    began: float
    ended: float
    error: str  # empty: it has succeeded


def attempt(operation: Callable[[], object]) -> Attempt:
    began, problem = time.monotonic(), ""
    try:
        operation()
    except (OSError, flotilla.Error, http.client.HTTPException) as error:
        problem = f"{type(error).__name__}: {error}"
    return Attempt(began, time.monotonic(), problem)


def least_ms(operation: Callable[[], object]) -> float:
    """The best of several times leaves out connections and a busy machine."""
    attempts = [attempt(operation) for _ in range(7)]
    if attempts[-1].error:
        raise RuntimeError(attempts[-1].error)
    return min(a.ended - a.began for a in attempts if not a.error) * 1000


@contextlib.contextmanager
def repeating(operations: Operations, pause: float) -> Iterator[dict[str, list[Attempt]]]:
    """Repeats each operation in a thread of its own, while the block runs."""
    attempts: dict[str, list[Attempt]] = {name: [] for name in operations}
    stop = threading.Event()

    def repeat(name: str) -> None:
        while not stop.wait(pause):
            attempts[name].append(attempt(operations[name]))

    threads = [threading.Thread(target=repeat, args=(name,)) for name in operations]
    for thread in threads:
        thread.start()
    try:
        yield attempts
    finally:
        stop.set()
        for thread in threads:
            thread.join()
