"""The calls of a client, for asyncio. The blocking client is made of them."""

import contextlib
import json
import math
from collections.abc import Awaitable, Callable, Iterable
from ctypes import POINTER, c_char_p, c_int64, c_size_t, c_uint64
from datetime import datetime
from typing import Any, TypeVar, overload

from . import _c, _msgpack
from ._c import lib
from ._connect import Path, in_namespace, open_scope
from ._convert import (
    Data, binary, c_bytes, c_range, c_text, integer, milliseconds, seconds_left, signed, take,
    wait_ms,
)
from ._engine import Steps, Task, waiting_for
from ._handle import Scope, opening
from ._keys import read_many, read_value, read_versioned, write_versioned
from .batch import AsyncBatch
from .errors import CallFailed, Conflict, Refused
from .lease import AnyLease, AsyncLease, addition_expiry, c_expiry, required_expiry
from .scan import CHANGES, ROWS, VERSIONED_ROWS, Row, Rows, VersionedRow
from .snapshot import AsyncSnapshot, take_stamp
from .txn import AsyncTransaction
from .watch import AsyncWatch, Event

T = TypeVar("T")
_RETENTION_SECONDS = 600  # of the mode "txn" without a number


class AsyncClient:
    """The keys of one namespace; connect_async() returns it. All tasks of a loop may share it."""

    def __init__(self, scope: Scope) -> None:
        self._scope = scope

    async def __aenter__(self) -> "AsyncClient":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Closes the connections, also for the clients that share them. Leases then expire."""
        await self._scope.handle.close()

    def options(self, *, timeout: float | None = None, staleness: float | None = None,
                at_least: int | None = None, trace: str | None = None,
                at: None = None) -> "AsyncClient":
        """Returns a client with the same connections and other settings.

        Its reads may use any replica that is at most `staleness` seconds behind, or has all
        writes up to the stamp `at_least`; 0 switches that off. `trace` is a W3C traceparent.
        """
        if at is not None:
            raise TypeError("options(at=) would not read the past: use snapshot(at=), or "
                            "options(at_least=) for all writes up to the stamp and later ones")
        settings = self._scope.settings
        if timeout is not None:
            settings = settings._replace(timeout_ms=milliseconds("timeout", timeout))
        if staleness is not None:
            age_ms = milliseconds("staleness", staleness) if staleness else 0
            settings = settings._replace(staleness_ms=age_ms)
        if at_least is not None:
            settings = settings._replace(at=integer("at_least", at_least))
        if trace is not None:
            settings = settings._replace(trace=c_text("trace", trace))
        return AsyncClient(self._scope._replace(settings=settings))

    def seen(self) -> int:
        """Returns the newest stamp that the client has seen. Its later writes get greater ones."""
        return int(self._scope.now(lib.flotilla_seen))

    def set_seen(self, stamp: int) -> None:
        """Takes a stamp that another client has seen."""
        self._scope.now(lib.flotilla_set_seen, integer("stamp", stamp))

    # Namespaces

    async def namespace(self, name: str) -> "AsyncClient":
        """Returns a client for another namespace, with the same connections."""
        return AsyncClient(await in_namespace(self._scope, "namespace_find", c_text("name", name)))

    async def create_namespace(self, name: str, mode: str = "strong", *,
                               history: float | None = None) -> "AsyncClient":
        """`history`: for how many seconds the mode txn keeps replaced values, for snapshots."""
        if history:
            mode = _with_history(mode, math.ceil(milliseconds("history", history, 2**42) / 1000))
        return AsyncClient(await in_namespace(
            self._scope, "namespace_create", c_text("name", name), c_text("mode", mode)))

    async def drop_namespace(self, name: str) -> None:
        """Deletes a namespace with all its keys, for good."""
        await self._scope.wait("namespace_drop", c_text("name", name))

    async def namespaces(self) -> dict[str, str]:
        """Returns the mode of each namespace, by its name."""
        def read(db: int) -> Steps[dict[str, str]]:
            items, count = POINTER(_c.Namespace)(), c_size_t()
            yield Task("namespace_list", db, items, count)
            modes = {item.name.decode(): item.mode.decode() for item in items[:count.value]}
            lib.flotilla_free(items)
            return modes

        return await self._scope.run(read(self._scope.db))

    # Keys

    async def get(self, key: Data) -> bytes | None:
        scope = self._scope
        return await scope.run(read_value(_c.Op(_c.OP_GET, scope.ns, c_bytes("key", key))))

    async def get_many(self, keys: Iterable[Data]) -> list[bytes | None]:
        """Reads many keys concurrently, so not at one moment. Returns their values in order."""
        return await read_many(self._scope, _c.OP_GET, keys)

    async def put(self, key: Data, value: Data, *, ttl: float | None = None,
                  lease: AnyLease | None = None, keep: bool = False) -> None:
        """In the mode txn, the key can expire after `ttl` seconds, or with a lease.

        With `keep`, a key that exists keeps its expiry: `ttl` and `lease` are only for a new one.
        """
        if (expiry := c_expiry(ttl, lease)) or keep:
            function = "put_keeping" if keep else "put_expiring"
            await self._on_key(function, key, binary("value", value), expiry, None)
        else:
            op = self._op(_c.OP_RAW_PUT, key, value=c_bytes("value", value))
            await self._scope.run(waiting_for(op))

    async def delete(self, key: Data) -> None:
        await self._scope.run(waiting_for(self._op(_c.OP_DELETE, key)))

    async def cas_get(self, key: Data) -> tuple[bytes | None, int]:
        """Returns the value of a versioned key, and its version."""
        return await self._scope.run(read_versioned(self._op(_c.OP_CAS_GET, key)))

    async def cas_put(self, key: Data, expected: int, value: Data, *, ttl: float | None = None,
                      lease: AnyLease | None = None, keep: bool = False) -> int:
        """Puts if the version is `expected` (0: the key is absent). Returns the new version."""
        if (expiry := c_expiry(ttl, lease)) or keep:
            return await self._scope.run(_swap_expiring(
                self._scope.db, self._scope.ns, binary("key", key), integer("expected", expected),
                binary("value", value), expiry, bool(keep)))
        op = self._op(_c.OP_CAS_PUT, key, value=c_bytes("value", value),
                      expected=integer("expected", expected), want_current=True)
        return await self._scope.run(write_versioned(op))

    async def cas_delete(self, key: Data, expected: int | None = None) -> int:
        op = self._op(_c.OP_CAS_DELETE, key, expected=integer("expected", expected or 0),
                      conditional=expected is not None, want_current=True)
        return await self._scope.run(write_versioned(op))

    def batch(self) -> AsyncBatch:
        return AsyncBatch(self._scope)

    # Ranges: the keys from `start` up to `end`, without it, that begin with `prefix`

    def scan(self, prefix: Data = b"", *, start: Data = b"", end: Data | None = None,
             limit: int | None = None, reverse: bool = False, keys_only: bool = False) -> Rows[Row]:
        """Fetches one page after the other. Each page shows one moment."""
        begin = lib.flotilla_scan_reverse if reverse else lib.flotilla_scan
        return Rows(self._scope, ROWS, limit, begin, c_range(prefix, start, end, limit, keys_only))

    def cas_scan(self, prefix: Data = b"", *, start: Data = b"", end: Data | None = None,
                 limit: int | None = None, reverse: bool = False,
                 keys_only: bool = False) -> Rows[VersionedRow]:
        begin = lib.flotilla_cas_scan_reverse if reverse else lib.flotilla_cas_scan
        keys = c_range(prefix, start, end, limit, keys_only)
        return Rows(self._scope, VERSIONED_ROWS, limit, begin, keys)

    async def delete_range(self, prefix: Data, *, start: Data = b"",
                           end: Data | None = None) -> int:
        """Deletes raw keys in batches, so not atomically. Returns how many."""
        return await self._delete_range("delete_range", c_range(prefix, start, end))

    async def cas_delete_range(self, prefix: Data, *, start: Data = b"",
                               end: Data | None = None) -> int:
        return await self._delete_range("cas_delete_range", c_range(prefix, start, end))

    # Namespaces of the mode txn

    @overload
    async def transaction(self, function: Callable[[AsyncTransaction], Awaitable[T]]) -> T: ...
    @overload
    async def transaction(self, function: Callable[[AsyncTransaction], T]) -> T: ...

    async def transaction(self, function: Callable[[AsyncTransaction], Any]) -> Any:
        """Calls and awaits the function, commits its writes, and returns its result.

        If something that it has read has changed, it is called again, until the timeout. So it
        should have no other effects. If it raises, nothing is written.
        """
        return await self.begin()._repeat(function)

    def begin(self) -> AsyncTransaction:
        """Returns a transaction for one `with` block. It is not retried."""
        return AsyncTransaction(self._scope)

    async def increment(self, key: Data, delta: int = 1, *, ttl: float | None = None,
                        lease: AnyLease | None = None, keep: bool = False) -> int:
        """Adds to a decimal number, and returns the sum. An absent key counts as 0.

        The key keeps its expiry, unless `ttl` or `lease` give it another; with `keep`, they do so
        only if it is new.
        """
        total = c_int64()
        await self._on_key("increment_expiring", key, signed("delta", delta),
                           addition_expiry(ttl, lease, keep), bool(keep), total)
        return total.value

    async def ttl(self, key: Data) -> float | None:
        """Returns the seconds that a key or its lease has left. inf: no end; None: no such key."""
        left_ms = c_uint64()
        await self._on_key("ttl", key, left_ms)
        return seconds_left(left_ms.value)

    async def expire(self, key: Data, ttl: float | None = None, *,
                     lease: AnyLease | None = None) -> None:
        """Sets a key's expiry, also to an earlier time. Raises NotFound if the key is absent."""
        await self._on_key("expire", key, required_expiry(ttl, lease), None)

    async def persist(self, key: Data) -> None:
        """Removes a key's expiry or lease. Raises NotFound if the key is absent."""
        await self._on_key("expire", key, None, None)

    @opening
    async def snapshot(self, *, at: int | datetime | None = None,
                       ago: float | None = None) -> AsyncSnapshot:
        """Returns the keys as they are now, `ago` seconds ago, or `at` a stamp or time.

        The namespace must keep a history. Its reads never conflict with writers.
        """
        stamp = await self._scope.run(take_stamp(self._scope.ns, at, ago))
        return AsyncSnapshot(self._scope, stamp)

    def history(self, key: Data, *, limit: int | None = None) -> Rows[Event]:
        """Lists the changes of a key within the namespace's history, the newest first."""
        return Rows(self._scope, CHANGES, limit, lib.flotilla_history, c_bytes("key", key),
                    integer("limit", limit or 0))

    async def call(self, procedure: str, /, *arguments: object, home: Data = b"",
                   timeout: float | None = None, text: bool = False) -> Any:
        """Calls a procedure, exactly once. Returns its result (True if none), or a tuple of them.

        Strings in them are bytes, or str with `text`. `home` is the first key that the procedure
        uses, and saves a round trip. Raises Refused, CallFailed, StillWaiting or ResultLost.
        """
        scope, returned = self._scope, _c.Value()
        if timeout is not None:
            scope = self.options(timeout=timeout)._scope
        task = Task("call_detailed", scope.db, scope.ns, c_text("procedure", procedure),
                    _msgpack.pack(arguments), binary("home", home), returned)

        def run() -> Steps[bytes]:
            try:
                yield task
            except Refused as error:
                with contextlib.suppress(ValueError):  # the reason is lost
                    [error.reason] = _msgpack.unpack(take(returned)[0] or b"", text=True)
                    error.args = (error.reason,)
                raise
            except CallFailed as error:
                if fields := take(returned)[0]:
                    [error.duplicate] = _msgpack.unpack(fields, text=True)
                raise
            except Exception:
                take(returned)
                raise
            return take(returned)[0] or b""

        results = _msgpack.unpack(await scope.run(run()), text)
        return results[0] if len(results) == 1 else tuple(results)

    @opening
    async def lease(self, ttl: float = 10, *, key: Data = b"") -> AsyncLease:
        """Creates a lease, which outlasts a dead client by `ttl` seconds at most."""
        return await AsyncLease(self._scope)._take(
            "lease_grant", binary("key", key), milliseconds("ttl", ttl))

    @opening
    async def lock(self, key: Data, *, ttl: float = 10, wait: float | None = None) -> AsyncLease:
        """Waits for a lock. Raises Conflict if it is still held after `wait` seconds."""
        return await self.elect(key, b"", ttl=ttl, wait=wait)

    @opening
    async def elect(self, key: Data, name: Data, *, ttl: float = 10,
                    wait: float | None = None) -> AsyncLease:
        """Waits, like lock(), until this client leads. Then leader(key) returns `name`."""
        return await AsyncLease(self._scope)._take(
            "lock", binary("key", key), binary("name", name), milliseconds("ttl", ttl),
            wait_ms(wait))

    async def leader(self, key: Data) -> bytes | None:
        return await self.options(staleness=0, at_least=0).get(key)

    @opening
    async def watch(self, prefix: Data = b"", *, start: Data = b"", end: Data | None = None,
                    key: Data | None = None, mark: int = 0, previous: bool = False,
                    every_change: bool = False) -> AsyncWatch:
        """Follows the changes of a range, or of one `key`, after this call or after `mark`.

        `previous`: events have the old value. `every_change`: a watch that has fallen behind
        raises ChangesMissed instead of catching up.
        """
        flags = _c.WATCH_PREVIOUS if previous else 0
        flags |= _c.WATCH_EVERY_CHANGE if every_change else 0
        if key is not None:
            if prefix or start or end is not None:
                raise TypeError("watch() takes either a key or a range")
            start, flags = key, flags | _c.WATCH_KEY
        return await AsyncWatch(self._scope)._open(
            c_range(prefix, start, end), integer("mark", mark), flags)

    # The cluster

    async def timestamps(self, count: int = 1) -> range:
        """Returns timestamps that no other call gets, greater than those of all earlier calls."""
        def draw(op: _c.Op) -> Steps[range]:
            first = (yield op).first
            return range(first, first + count)

        return await self._scope.run(
            draw(_c.Op(_c.OP_GET_TSO, count=integer("count", count, 1, 2**32 - 1))))

    async def admin(self, verb: str, /, **arguments: object) -> Any:
        """Runs an admin verb such as "region.list", and returns its decoded JSON."""
        result = c_char_p()
        task = Task("admin", self._scope.db, c_text("verb", verb), json.dumps(arguments).encode(),
                    result)

        def ask() -> Steps[bytes]:
            yield task
            text = result.value
            lib.flotilla_free(result)
            return text or b"null"

        return json.loads(await self._scope.run(ask()))

    def _op(self, kind: int, key: Data, **fields: object) -> _c.Op:
        return _c.Op(kind, self._scope.ns, c_bytes("key", key), **fields)

    def _on_key(self, function: str, key: Data, *arguments: object) -> Awaitable[None]:
        return self._scope.wait(function, self._scope.ns, binary("key", key), *arguments)

    async def _delete_range(self, function: str, keys: _c.Range) -> int:
        deleted = c_uint64()
        await self._scope.wait(function, self._scope.ns, keys, deleted)
        return deleted.value


def _with_history(mode: str, seconds: int) -> str:
    if mode == "txn":
        mode = f"txn:{max(seconds, _RETENTION_SECONDS)}"
    if not mode.startswith("txn:"):
        raise ValueError(f'a history needs the mode "txn", not {mode!r}')
    return f"{mode}+{seconds}"


def _swap_expiring(*arguments: object) -> Steps[int]:
    version, current = c_uint64(), _c.Value()
    try:
        yield Task("cas_put_expiring", *arguments, version, current)
    except Conflict as conflict:
        conflict.value, conflict.version = take(current)
        raise
    return version.value


@opening
async def connect_async(endpoint: str | None = None, *, namespace: str = "default",
                        timeout: float = 10, exactly_once: bool = False,
                        cluster_id: str | None = None, zone: str | None = None,
                        user: str | None = None, password: str | None = None,
                        ca_file: Path | None = None, cert_file: Path | None = None,
                        key_file: Path | None = None, crl_file: Path | None = None,
                        node_names: str | None = None,
                        prefer_nearest: bool = False) -> AsyncClient:
    """Like connect(), for `await` or `async with`."""
    arguments = dict(locals())
    from ._loop import LoopEngine  # other programs need not import asyncio
    return AsyncClient(await open_scope(LoopEngine, **arguments))
