"""Checks arguments and converts them for C, where numbers would wrap and text ends at a NUL."""

import ctypes
import math
import operator
from collections.abc import Iterable

from . import _c

Data = bytes | bytearray | memoryview | str


def binary(what: str, data: Data) -> bytes:
    if isinstance(data, str):
        return data.encode()
    if isinstance(data, (bytes, bytearray, memoryview)):
        return bytes(data)
    raise TypeError(f"{what} must be bytes or str, not {type(data).__name__}")


def c_bytes(what: str, data: Data) -> _c.Bytes:
    """The struct keeps its bytes alive, and so does a struct that it is assigned to."""
    raw = binary(what, data)
    return _c.Bytes(raw, len(raw))


def key_list(keys: Iterable[Data]) -> Iterable[Data]:
    if isinstance(keys, (str, bytes)):
        raise TypeError("get_many() takes a list of keys, not one key")
    return keys


def c_text(what: str, text: str | bytes) -> bytes:
    raw = binary(what, text)
    if b"\0" in raw:
        raise ValueError(f"{what} must not contain a NUL character")
    return raw


def integer(what: str, number: int, least: int = 0, most: int = 2**64 - 1) -> int:
    if not hasattr(number, "__index__"):
        raise TypeError(f"{what} must be an int, not {number!r}")
    if not least <= operator.index(number) <= most:
        raise ValueError(f"{what} must be from {least} to {most}, not {number}")
    return operator.index(number)


def signed(what: str, number: int) -> int:
    return integer(what, number, -2**63, 2**63 - 1)


def _check_seconds(what: str, seconds: float) -> None:
    if not hasattr(seconds, "__float__"):
        raise TypeError(f"{what} must be a number of seconds, not {seconds!r}")


def milliseconds(what: str, seconds: float, most_ms: int = 2**32 - 1) -> int:
    """Rounds up and refuses 0, which selects a default in C."""
    _check_seconds(what, seconds)
    if not seconds > 0:
        raise ValueError(f"{what} must be above 0 seconds, not {seconds}")
    if seconds * 1000 > most_ms:
        raise ValueError(f"{what} must be at most {most_ms // 1000} seconds, not {seconds}")
    return math.ceil(seconds * 1000)


def seconds_left(ttl_ms: int) -> float | None:
    """Converts a result of flotilla_ttl()."""
    return None if ttl_ms == 0 else math.inf if ttl_ms == _c.TTL_NEVER else ttl_ms / 1000


def wait_ms(seconds: float | None) -> int:
    """Returns -1, no limit, also for a time that does not fit into an int: 24 days."""
    if seconds is None:
        return -1
    _check_seconds("wait", seconds)
    if seconds * 1000 >= 2**31 - 1:
        return -1
    return math.ceil(max(seconds, 0) * 1000)


def c_range(prefix: Data, start: Data, end: Data | None, limit: int | None = None,
            keys_only: bool = False) -> _c.Range:
    """Returns the keys from `start` up to `end` that have the prefix."""
    prefix = binary("prefix", prefix)
    start = max(binary("start", start), prefix)
    ends = [] if end is None else [binary("end", end)]
    if head := prefix.rstrip(b"\xff"):
        ends.append(head[:-1] + bytes([head[-1] + 1]))
    keys = _c.Range(c_bytes("start", min([start, *ends])), limit=integer("limit", limit or 0),
                    keys_only=keys_only)
    if ends:
        keys.end = c_bytes("end", min(ends))
    return keys


def copy(data: _c.Bytes | _c.Value) -> bytes:
    return ctypes.string_at(data.data, data.len) if data.len else b""


def value_of(result: _c.Completion | _c.Item) -> bytes | None:
    value = result.value
    return ctypes.string_at(value.data, value.len) if result.found and value.data else None


def take(value: _c.Value) -> tuple[bytes | None, int]:
    """Frees a value, and returns its bytes and its version."""
    result = copy(value) if value.found and value.data else None, value.version
    _c.lib.flotilla_value_free(value)
    return result
