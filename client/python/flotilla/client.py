"""Connecting, and the calls of a client."""

import json
import os
from collections.abc import Callable, Iterable, Iterator
from ctypes import POINTER, c_char_p, c_int64, c_size_t, c_uint32, c_uint64, c_void_p, sizeof
from itertools import chain, islice
from typing import Any, TypeVar

from . import _c, _msgpack
from ._c import lib
from ._convert import Data, c_bytes, c_range, c_text, copy, integer, milliseconds, take
from ._handle import Handle, Object, Scope, Settings
from .batch import Batch
from .errors import Conflict, checked, error_of
from .lease import Lease, c_expiry, take_lock
from .scan import Row, VersionedRow, rows_of
from .txn import Transaction, run_with_retries
from .watch import Watch

T = TypeVar("T")
Path = str | os.PathLike[str]
_DEFAULT_NAMESPACE = 1
_KEYS_AT_ONCE = 1000


def connect(endpoint: str | None = None, *, namespace: str = "default", timeout: float = 10,
            exactly_once: bool = False, cluster_id: str | None = None, zone: str | None = None,
            user: str | None = None, password: str | None = None, ca_file: Path | None = None,
            cert_file: Path | None = None, key_file: Path | None = None,
            crl_file: Path | None = None, node_names: str | None = None) -> "Client":
    """Connects to "host:port,host:port"; by default to $FLOTILLA_ENDPOINT, else 127.0.0.1:7700.

    `timeout` is the deadline of each call in seconds, including its retries.
    """
    settings = Settings(milliseconds("timeout", timeout), exactly_once)
    options = _c.Options(size=sizeof(_c.Options), timeout_ms=settings.timeout_ms,
                         identity=b"python-flotilla/" + lib.flotilla_version())
    if endpoint is None:
        endpoint = os.environ.get("FLOTILLA_ENDPOINT") or None
    for name, text in dict(endpoint=endpoint, cluster_id=cluster_id, zone=zone, user=user,
                           password=password, node_names=node_names).items():
        if text is not None:
            setattr(options, name, c_text(name, text))
    for name, path in dict(ca_file=ca_file, cert_file=cert_file, key_file=key_file,
                           crl_file=crl_file).items():
        if path is not None:  # absolute, because watches open the files later
            setattr(options, name, c_text(name, os.fsencode(os.path.abspath(path))))
    scope, server = Scope(Handle(options), settings, _DEFAULT_NAMESPACE), _c.Server()
    try:
        scope.run(lambda db: int(lib.flotilla_server(db, server)))
        # For later handles. In another cluster, an id would mean another namespace.
        options.cluster_id, options.lazy = server.cluster_id, True
        return Client(scope) if namespace == "default" else Client(scope).namespace(namespace)
    except BaseException:
        scope.handle.close()
        raise


class Client:
    """The keys of one namespace; connect() returns it. Calls of several threads take turns."""

    def __init__(self, scope: Scope) -> None:
        self._scope = scope

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the connections, also for the clients that share them. Leases then expire."""
        self._scope.handle.close()

    def options(self, *, timeout: float | None = None, staleness: float | None = None,
                at: int | None = None, trace: str | None = None) -> "Client":
        """Returns a client with the same connections and other settings.

        Its reads may use any replica that is at most `staleness` seconds behind, or has all
        writes up to the stamp `at`; 0 switches that off. `trace` is a W3C traceparent.
        """
        settings = self._scope.settings
        if timeout is not None:
            settings = settings._replace(timeout_ms=milliseconds("timeout", timeout))
        if staleness is not None:
            age_ms = milliseconds("staleness", staleness) if staleness else 0
            settings = settings._replace(staleness_ms=age_ms)
        if at is not None:
            settings = settings._replace(at=integer("at", at))
        if trace is not None:
            settings = settings._replace(trace=c_text("trace", trace))
        return Client(self._scope._replace(settings=settings))

    def seen(self) -> int:
        """Returns the newest stamp that the client has seen. Its later writes get greater ones."""
        return int(self._scope.run(lib.flotilla_seen))

    def set_seen(self, stamp: int) -> None:
        """Takes a stamp that another client has seen."""
        def tell(db: c_void_p) -> None:
            lib.flotilla_set_seen(db, integer("stamp", stamp))

        self._scope.run(tell)

    # Namespaces

    def namespace(self, name: str) -> "Client":
        """Returns a client for another namespace, with the same connections."""
        ns = c_uint32()
        self._scope.call(lib.flotilla_namespace_find, c_text("name", name), ns)
        return Client(self._scope._replace(ns=ns.value))

    def create_namespace(self, name: str, mode: str = "strong") -> "Client":
        ns = c_uint32()
        self._scope.call(
            lib.flotilla_namespace_create, c_text("name", name), c_text("mode", mode), ns)
        return Client(self._scope._replace(ns=ns.value))

    def drop_namespace(self, name: str) -> None:
        """Deletes a namespace with all its keys, for good."""
        self._scope.call(lib.flotilla_namespace_drop, c_text("name", name))

    def namespaces(self) -> dict[str, str]:
        """Returns the mode of each namespace, by its name."""
        def read(db: c_void_p) -> dict[str, str]:
            items, count = POINTER(_c.Namespace)(), c_size_t()
            checked(lib.flotilla_namespace_list, db, items, count)
            modes = {item.name.decode(): item.mode.decode() for item in items[:count.value]}
            lib.flotilla_free(items)
            return modes

        return self._scope.run(read)

    # Keys

    def get(self, key: Data) -> bytes | None:
        return self._get(lib.flotilla_get, key)[0]

    def get_many(self, keys: Iterable[Data]) -> list[bytes | None]:
        """Reads many keys concurrently, so not at one moment. Returns their values in order."""
        if isinstance(keys, (str, bytes)):
            raise TypeError("get_many() takes a list of keys, not one key")
        ops = (_c.Op(_c.OP_GET, self._scope.ns, c_bytes("key", key)) for key in keys)
        values: list[bytes | None] = []
        while part := list(islice(ops, _KEYS_AT_ONCE)):
            values += self._scope.run(lambda db: _get_all(db, part))
        return values

    def put(self, key: Data, value: Data, *, ttl: float | None = None,
            lease: Lease | None = None) -> None:
        """In the mode txn, the key can expire after `ttl` seconds, or with a lease."""
        if expiry := c_expiry(ttl, lease):
            self._call(lib.flotilla_put_expiring, key, c_bytes("value", value), expiry, None)
        else:
            self._call(lib.flotilla_raw_put, key, c_bytes("value", value))

    def delete(self, key: Data) -> None:
        self._call(lib.flotilla_delete, key)

    def cas_get(self, key: Data) -> tuple[bytes | None, int]:
        """Returns the value of a versioned key, and its version."""
        return self._get(lib.flotilla_cas_get, key)

    def cas_put(self, key: Data, expected: int, value: Data) -> int:
        """Writes if the version is `expected` (0: the key is absent). Returns the new version."""
        return self._swap(
            lib.flotilla_cas_put, key, integer("expected", expected), c_bytes("value", value))

    def cas_delete(self, key: Data, expected: int | None = None) -> int:
        condition = None if expected is None else c_uint64(integer("expected", expected))
        return self._swap(lib.flotilla_cas_delete, key, condition)

    def batch(self) -> Batch:
        return Batch(self._scope)

    # Ranges: the keys from `start` up to `end`, without it, that begin with `prefix`

    def scan(self, prefix: Data = b"", *, start: Data = b"", end: Data | None = None,
             limit: int | None = None, reverse: bool = False,
             keys_only: bool = False) -> Iterator[Row]:
        """Fetches one page after the other. Each page shows one moment."""
        begin = lib.flotilla_scan_reverse if reverse else lib.flotilla_scan
        rows = self._scan(begin, c_range(prefix, start, end), limit, keys_only)
        return (Row(row.key, row.value) for row in rows)

    def cas_scan(self, prefix: Data = b"", *, start: Data = b"", end: Data | None = None,
                 limit: int | None = None, reverse: bool = False,
                 keys_only: bool = False) -> Iterator[VersionedRow]:
        begin = lib.flotilla_cas_scan_reverse if reverse else lib.flotilla_cas_scan
        return self._scan(begin, c_range(prefix, start, end), limit, keys_only)

    def delete_range(self, prefix: Data, *, start: Data = b"", end: Data | None = None) -> int:
        """Deletes raw keys in batches, so not atomically. Returns how many."""
        return self._delete_range(
            lib.flotilla_scan, lib.flotilla_delete_range, c_range(prefix, start, end))

    def cas_delete_range(self, prefix: Data, *, start: Data = b"", end: Data | None = None) -> int:
        return self._delete_range(
            lib.flotilla_cas_scan, lib.flotilla_cas_delete_range, c_range(prefix, start, end))

    # Namespaces of the mode txn

    def transaction(self, function: Callable[[Transaction], T]) -> T:
        """Calls the function, commits its writes, and returns its result.

        If something that it has read has changed, it is called again, until the timeout. So it
        should have no other effects. If it raises, nothing is written.
        """
        return run_with_retries(self._scope, function)

    def begin(self) -> Transaction:
        """Returns a transaction for `with`, which is not retried."""
        return Transaction(self._scope)

    def increment(self, key: Data, delta: int = 1) -> int:
        """Adds to a decimal number, and returns the sum. An absent key counts as 0."""
        total = c_int64()
        self._call(lib.flotilla_increment, key, integer("delta", delta, -2**63, 2**63 - 1), total)
        return total.value

    def call(self, procedure: str, /, *arguments: object, home: Data = b"",
             timeout: float | None = None, text: bool = False) -> Any:
        """Calls a procedure, exactly once. Returns its result (True if none), or a tuple of them.

        Strings in them are bytes, or str with `text`. `home` is the first key that the procedure
        uses, and saves a round trip. Raises Refused, CallFailed, StillWaiting or ResultLost.
        """
        op = _c.Op(_c.OP_CALL, self._scope.ns, c_bytes("home", home),
                   c_bytes("arguments", _msgpack.pack(arguments)),
                   procedure=c_text("procedure", procedure))
        op.timeout_ms = (self._scope.settings.timeout_ms if timeout is None
                         else milliseconds("timeout", timeout))
        results = _msgpack.unpack(self._scope.call_procedure(op), text)
        return results[0] if len(results) == 1 else tuple(results)

    def lease(self, ttl: float = 10, *, key: Data = b"") -> Lease:
        """Creates a lease, which outlasts a dead client by `ttl` seconds at most."""
        return Lease(self._scope, self._scope, lib.flotilla_lease_grant, c_bytes("key", key),
                     milliseconds("ttl", ttl))

    def lock(self, key: Data, *, ttl: float = 10, wait: float | None = None) -> Lease:
        """Waits for a lock. Raises Conflict if it is still held after `wait` seconds."""
        return take_lock(self._scope, key, b"", ttl, wait)

    def elect(self, key: Data, name: Data, *, ttl: float = 10, wait: float | None = None) -> Lease:
        """Waits, like lock(), until this client leads. Then leader(key) returns `name`."""
        return take_lock(self._scope, key, name, ttl, wait)

    def leader(self, key: Data) -> bytes | None:
        return self.options(staleness=0, at=0).get(key)

    def watch(self, prefix: Data = b"", *, start: Data = b"", end: Data | None = None,
              key: Data | None = None, mark: int = 0, previous: bool = False,
              every_change: bool = False) -> Watch:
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
        return Watch(self._scope, c_range(prefix, start, end), integer("mark", mark), flags)

    # The cluster

    def timestamps(self, count: int = 1) -> range:
        """Returns timestamps that no other call gets, greater than those of all earlier calls."""
        first = c_uint64()
        self._scope.call(lib.flotilla_get_tso, integer("count", count, 1, 2**32 - 1), first)
        return range(first.value, first.value + count)

    def admin(self, verb: str, /, **arguments: object) -> Any:
        """Runs an admin verb such as "region.list", and returns its decoded JSON."""
        request = c_text("verb", verb), json.dumps(arguments).encode()

        def ask(db: c_void_p) -> bytes:
            result = c_char_p()
            checked(lib.flotilla_admin, db, *request, result)
            text = result.value
            lib.flotilla_free(result)
            return text or b"null"

        return json.loads(self._scope.run(ask))

    def _call(self, function: Callable[..., int], key: Data, *arguments: object) -> None:
        self._scope.call(function, self._scope.ns, c_bytes("key", key), *arguments)

    def _get(self, function: Callable[..., int], key: Data) -> tuple[bytes | None, int]:
        c_key, value = c_bytes("key", key), _c.Value()

        def read(db: c_void_p) -> tuple[bytes | None, int]:
            checked(function, db, self._scope.ns, c_key, value)
            return take(value)

        return self._scope.run(read)

    def _swap(self, function: Callable[..., int], key: Data, *arguments: object) -> int:
        c_key, version, current = c_bytes("key", key), c_uint64(), _c.Value()

        def write(db: c_void_p) -> int:
            try:
                checked(function, db, self._scope.ns, c_key, *arguments, version, current)
            except Conflict as conflict:
                conflict.value, conflict.version = take(current)
                raise
            return version.value

        return self._scope.run(write)

    def _scan(self, begin: Callable[..., int], keys: _c.Range, limit: int | None,
              keys_only: bool) -> Iterator[VersionedRow]:
        if limit == 0:
            return iter(())
        keys.limit, keys.keys_only = integer("limit", limit or 0), keys_only
        scan = Object(self._scope, "scan", lib.flotilla_scan_close)
        self._scope.call(begin, self._scope.ns, keys, scan.pointer)
        return rows_of(scan)

    def _delete_range(self, scan: Callable[..., int], delete: Callable[..., int],
                      keys: _c.Range) -> int:
        """Deletes the range in parts: one call for all of it would go on after Ctrl-C."""
        rows = self._scan(scan, keys, None, keys_only=True)
        ends = (c_bytes("key", row.key) for row in islice(rows, _KEYS_AT_ONCE, None, _KEYS_AT_ONCE))
        start, total, deleted = keys.start, 0, c_uint64()
        for end in chain(ends, [keys.end]):
            self._scope.call(delete, self._scope.ns, _c.Range(start, end), deleted)
            start, total = end, total + deleted.value
        return total


def _get_all(db: c_void_p, ops: list[_c.Op]) -> list[bytes | None]:
    queue, done = c_void_p(), _c.Completion()
    values: list[bytes | None] = [None] * len(ops)
    checked(lib.flotilla_queue_open, db, queue)
    try:
        for index, op in enumerate(ops):
            checked(lib.flotilla_queue_submit, queue, op, index)
        while lib.flotilla_queue_next(queue, -1, done):
            if done.code:
                raise error_of(done.code, done.message)
            values[done.tag] = copy(done.value) if done.found else None
    finally:
        lib.flotilla_queue_close(queue)
    return values
