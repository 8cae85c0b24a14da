"""The blocking client. Its calls are those of AsyncClient, on an engine with a thread."""

from collections.abc import Callable
from typing import TypeVar

from ._connect import Path, open_scope
from ._thread import ThreadEngine, blocking, finish, forwarded, returning
from .async_client import AsyncClient
from .batch import Batch
from .lease import Lease
from .scan import iterate_events, iterate_rows, iterate_versioned_rows
from .snapshot import Snapshot
from .txn import Transaction
from .watch import Watch

T = TypeVar("T")


def connect(endpoint: str | None = None, *, namespace: str = "default", timeout: float = 10,
            exactly_once: bool = False, cluster_id: str | None = None, zone: str | None = None,
            user: str | None = None, password: str | None = None, ca_file: Path | None = None,
            cert_file: Path | None = None, key_file: Path | None = None,
            crl_file: Path | None = None, node_names: str | None = None,
            prefer_nearest: bool = False) -> "Client":
    """Connects to "host:port,host:port"; by default to $FLOTILLA_ENDPOINT, else 127.0.0.1:7700.

    `timeout` is the deadline of each call in seconds, including its retries. Without `ca_file`,
    the certificates are those in $FLOTILLA_CERTS, if that is set.
    """
    return Client(AsyncClient(finish(open_scope(ThreadEngine, **locals()))))


def _client(client: AsyncClient) -> "Client":
    return Client(client)


class Client:
    """The keys of one namespace; connect() returns it. Threads may share it."""

    def __init__(self, client: AsyncClient) -> None:
        self._async = client

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    close = blocking(AsyncClient.close)
    options = returning(_client, forwarded(AsyncClient.options))
    seen = forwarded(AsyncClient.seen)
    set_seen = forwarded(AsyncClient.set_seen)

    namespace = returning(_client, blocking(AsyncClient.namespace))
    create_namespace = returning(_client, blocking(AsyncClient.create_namespace))
    drop_namespace = blocking(AsyncClient.drop_namespace)
    namespaces = blocking(AsyncClient.namespaces)

    get = blocking(AsyncClient.get)
    get_many = blocking(AsyncClient.get_many)
    put = blocking(AsyncClient.put)
    delete = blocking(AsyncClient.delete)
    cas_get = blocking(AsyncClient.cas_get)
    cas_put = blocking(AsyncClient.cas_put)
    cas_delete = blocking(AsyncClient.cas_delete)

    def batch(self) -> Batch:
        return Batch(self._async._scope)

    scan = returning(iterate_rows, forwarded(AsyncClient.scan))
    cas_scan = returning(iterate_versioned_rows, forwarded(AsyncClient.cas_scan))
    delete_range = blocking(AsyncClient.delete_range)
    cas_delete_range = blocking(AsyncClient.cas_delete_range)

    def transaction(self, function: Callable[[Transaction], T]) -> T:
        """Calls the function, commits its writes, and returns its result.

        If something that it has read has changed, it is called again, until the timeout. So it
        should have no other effects. If it raises, nothing is written.
        """
        return self.begin()._repeat(function)

    begin = returning(Transaction, forwarded(AsyncClient.begin))
    increment = blocking(AsyncClient.increment)
    ttl = blocking(AsyncClient.ttl)
    expire = blocking(AsyncClient.expire)
    persist = blocking(AsyncClient.persist)
    snapshot = returning(Snapshot, blocking(AsyncClient.snapshot))
    history = returning(iterate_events, forwarded(AsyncClient.history))
    call = blocking(AsyncClient.call)
    lease = returning(Lease, blocking(AsyncClient.lease))
    lock = returning(Lease, blocking(AsyncClient.lock))
    elect = returning(Lease, blocking(AsyncClient.elect))
    leader = blocking(AsyncClient.leader)
    watch = returning(Watch, blocking(AsyncClient.watch))

    timestamps = blocking(AsyncClient.timestamps)
    admin = blocking(AsyncClient.admin)
