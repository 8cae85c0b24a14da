"""The client of Flotilla, a distributed ordered key-value store.

    with flotilla.connect("127.0.0.1:7700") as db:
        db.put("greeting", "hello")
        print(db.get("greeting"))        # b'hello'

    async with flotilla.connect_async("127.0.0.1:7700") as db:
        print(await db.get("greeting"))

Keys and values are bytes; a str is encoded as UTF-8. Durations are seconds.
"""

from . import keys
from .async_client import AsyncClient, connect_async
from .batch import AsyncBatch, Batch
from .client import Client, connect
from .errors import (
    Aborted, AlreadyExists, ChangesMissed, Conflict, DeadlineExceeded, Error, InvalidArgument,
    LeaseExpired, ModeMismatch, NotFound, PermissionDenied, ResourceExhausted, TooLarge,
    Unavailable, Undetermined, CallFailed, OverBudget, Refused, ResultLost, StillWaiting,
    NoHistory, SnapshotExpired, StampInFuture, StampTooOld,
)
from .lease import AsyncLease, Lease
from .scan import Row, VersionedRow
from .snapshot import AsyncSnapshot, Snapshot
from .txn import AsyncTransaction, Transaction
from .watch import AsyncWatch, Event, Watch

__all__ = [
    "connect", "Batch", "Client", "Event", "Lease", "Row", "Transaction", "VersionedRow", "Watch",
    "connect_async", "AsyncBatch", "AsyncClient", "AsyncLease", "AsyncTransaction", "AsyncWatch",
    "Aborted", "AlreadyExists", "ChangesMissed", "Conflict", "DeadlineExceeded", "Error",
    "InvalidArgument", "LeaseExpired", "ModeMismatch", "NotFound", "PermissionDenied",
    "ResourceExhausted", "TooLarge", "Unavailable", "Undetermined",
    "CallFailed", "OverBudget", "Refused", "ResultLost", "StillWaiting",
    "AsyncSnapshot", "Snapshot", "NoHistory", "SnapshotExpired", "StampInFuture", "StampTooOld",
    "keys",
]
