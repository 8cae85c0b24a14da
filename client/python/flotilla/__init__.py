"""The client of Flotilla, a distributed ordered key-value store.

    with flotilla.connect("127.0.0.1:7700") as db:
        db.put("greeting", "hello")
        print(db.get("greeting"))        # b'hello'

Keys and values are bytes; a str is encoded as UTF-8. Durations are seconds.
"""

from .batch import Batch
from .client import Client, connect
from .errors import (
    Aborted, AlreadyExists, ChangesMissed, Conflict, DeadlineExceeded, Error, InvalidArgument,
    LeaseExpired, ModeMismatch, NotFound, PermissionDenied, ResourceExhausted, TooLarge,
    Unavailable, Undetermined, CallFailed, OverBudget, Refused, ResultLost, StillWaiting,
)
from .lease import Lease
from .scan import Row, VersionedRow
from .txn import Transaction
from .watch import Event, Watch

__all__ = [
    "connect", "Batch", "Client", "Event", "Lease", "Row", "Transaction", "VersionedRow", "Watch",
    "Aborted", "AlreadyExists", "ChangesMissed", "Conflict", "DeadlineExceeded", "Error",
    "InvalidArgument", "LeaseExpired", "ModeMismatch", "NotFound", "PermissionDenied",
    "ResourceExhausted", "TooLarge", "Unavailable", "Undetermined",
    "CallFailed", "OverBudget", "Refused", "ResultLost", "StillWaiting",
]
