"""The exceptions of failed calls. Unless it is Undetermined, the request wrote nothing."""

from collections.abc import Callable
from typing import Any

from . import _c


class Error(Exception):
    """The base class. `code` is the name of the code on the wire, such as "DISK_FULL"."""

    code = "UNKNOWN"


class Undetermined(Error):
    """The write may have happened, or may still happen. Read before you repeat it."""


class Unavailable(Error):
    """No node could serve the request in time. It is safe to repeat."""


class DeadlineExceeded(Unavailable, TimeoutError):
    """The timeout is over."""


class Conflict(Error):
    """A condition is false, or a lock is held. cas_put() sets the current `version` and `value`."""

    version = 0
    value: bytes | None = None


class InvalidArgument(Error, ValueError):
    """The request is wrong, and would fail again."""


class TooLarge(InvalidArgument):
    """A key, value, batch or transaction exceeds its limit."""


class ModeMismatch(Error):
    """The mode of the namespace does not have this feature."""


class NotFound(Error):
    """There is no such namespace, or no key to delete by its version or to give an expiry."""


class AlreadyExists(Error):
    """The name is taken."""


class PermissionDenied(Error):
    """The login has failed, or the user lacks a right."""


class ResourceExhausted(Error):
    """Memory, disk space or a limit of the node is used up."""


class Aborted(Error):
    """Something that the transaction has read has changed. It is safe to run it again."""


class LeaseExpired(Error):
    """The lease or lock has ended."""


class ChangesMissed(Error):
    """The cluster no longer has the changes that a watch needs. Watch anew, and read all keys."""


class NoHistory(Error):
    """The namespace keeps no history, which snapshots need."""


class StampTooOld(Error):
    """The history of the namespace does not reach back to the stamp."""


class StampInFuture(InvalidArgument):
    """The stamp of a snapshot is ahead of the cluster's clocks."""


class SnapshotExpired(Error):
    """The snapshot has become older than the history of its namespace."""


class Refused(Error):
    """A procedure has returned nil and `reason`, whose strings are str. None: it is lost."""

    reason: Any = None


class CallFailed(Error):
    """A procedure has raised an error. The message has its file and line.

    If the error is a duplicate in a table, `duplicate` has its fields, such as "users.email".
    """

    duplicate: str | None = None


class OverBudget(CallFailed):
    """A procedure has used too many instructions, too much memory, or too many rows."""


class StillWaiting(Error, TimeoutError):
    """A procedure was in tx:wait() until the timeout."""


class ResultLost(Undetermined):
    """The call was done, but its result is not known. Do not repeat it."""


_BY_CODE: dict[str, type[Error]] = {
    "ABORTED": Aborted,
    "ALREADY_EXISTS": AlreadyExists,
    "CALL_FAILED": CallFailed,
    "CALL_OVER_BUDGET": OverBudget,
    "CALL_REFUSED": Refused,
    "CALL_WAITS": StillWaiting,
    "CHANGES_MISSED": ChangesMissed,
    "CONFLICT": Conflict,
    "DEADLINE_EXCEEDED": DeadlineExceeded,
    "DISK_FULL": ResourceExhausted,
    "INVALID_ARGUMENT": InvalidArgument,
    "LEASE_EXPIRED": LeaseExpired,
    "MARK_IN_FUTURE": InvalidArgument,
    "MARK_TOO_OLD": ChangesMissed,
    "MODE_MISMATCH": ModeMismatch,
    "NO_HISTORY": NoHistory,
    "NOT_FOUND": NotFound,
    "PERMISSION_DENIED": PermissionDenied,
    "RESOURCE_EXHAUSTED": ResourceExhausted,
    "RESULT_LOST": ResultLost,
    "SNAPSHOT_EXPIRED": SnapshotExpired,
    "STAMP_IN_FUTURE": StampInFuture,
    "STAMP_TOO_OLD": StampTooOld,
    "TOO_LARGE": TooLarge,
}
_BY_CLASS = (Error, Unavailable, Unavailable, Error, Undetermined)  # enum flotilla_class


def error_of(number: int, message: bytes) -> Error:
    code = _c.lib.flotilla_code_name(number).decode()
    kind = _BY_CODE.get(code) or _BY_CLASS[_c.lib.flotilla_error_class(number)]
    error = kind(message.decode(errors="backslashreplace") or code)
    error.code = code
    return error


def checked(function: Callable[..., int], *arguments: object) -> None:
    """Calls a C function whose last argument is a flotilla_error, and raises that error."""
    error = _c.Error()
    if number := function(*arguments, error):
        raise error_of(number, error.message)
