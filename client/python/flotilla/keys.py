"""Keys of several parts, which sort as their values do. Procedures have the same encoding.

    db.put(keys.encode("users", 42), "Ada")
    for row in db.scan(keys.encode("users")):
        print(keys.decode(row.key, text=True))        # ('users', 42)
"""

import math
import operator
import re
import struct

__all__ = ["Part", "encode", "decode", "bounds"]

Part = str | bytes | bytearray | memoryview | int | float | bool

_FALSE, _TRUE, _ZERO, _HUGE, _STRING = 0x90, 0x91, 0xA0, 0xA9, 0xB0
_MIRROR = 2 * _ZERO - 1  # the sum of the first bytes of x and -x
_NUMBER_BYTES_MAX = 17
_STRING_END = re.compile(b"\0[^\xff]")


def _negate(part: bytes) -> bytes:
    return bytes([_MIRROR - part[0], *(255 - byte for byte in part[1:])])


def _encode_number(x: int | float) -> bytes:
    if x < 0:
        return _negate(_encode_number(-x))
    if x >= 2**64:
        return bytes([_HUGE]) + struct.pack(">d", -x)
    whole = int(x)
    count = (whole.bit_length() + 7) // 8
    fraction = b"\0" if x == whole else struct.pack(">d", whole - x)
    return bytes([_ZERO + count]) + whole.to_bytes(count, "big") + fraction


def _is_storable(x: int) -> bool:
    """An integer of 64 bits, or one that equals a float."""
    return -2**63 <= x < 2**64 or (x.bit_length() <= 1024 and x % (1 << x.bit_length() - 53) == 0)


def _encode_part(position: int, part: Part) -> bytes:
    if isinstance(part, (str, bytes, bytearray, memoryview)):
        data = part.encode() if isinstance(part, str) else bytes(part)
        return b"\xb0" + data.replace(b"\0", b"\0\xff") + b"\0\1"
    if isinstance(part, bool):
        return bytes([_TRUE if part else _FALSE])
    if isinstance(part, float):
        if math.isnan(part):
            raise ValueError(f"part {position} of the key is NaN, which has no order")
        return _encode_number(part)
    if not hasattr(part, "__index__"):
        raise TypeError(f"part {position} of the key must be str, bytes, int, float or bool, not "
                        f"{type(part).__name__}; pass a list of parts as *parts")
    if not _is_storable(operator.index(part)):
        raise ValueError(f"part {position} of the key has more than 64 bits: pass its to_bytes()")
    return _encode_number(operator.index(part))


def encode(*parts: Part) -> bytes:
    """Returns the key of these parts, which is also the prefix of all keys that begin with them.

    Booleans sort before numbers, and numbers before strings. 1 and 1.0 are the same part, and so
    are a str and its UTF-8.
    """
    return b"".join(_encode_part(i, part) for i, part in enumerate(parts, 1))


def bounds(first: Part, *parts: Part) -> tuple[bytes, bytes]:
    """Returns `start` and `end` of the keys that begin with these parts."""
    start = encode(first, *parts)
    return start, start + b"\xff"


def _decode_number(data: bytes) -> int | float | None:
    """Returns the only number whose encoding `data` can begin with."""
    sign = -1 if data[0] < _ZERO else 1
    part = (_negate(data) if sign < 0 else data).ljust(_NUMBER_BYTES_MAX, b"\0")
    count = (part[0] - _ZERO) % (_HUGE - _ZERO)
    whole = sign * int.from_bytes(part[1:count + 1], "big")
    if part[count + 1] == 0:
        return whole if -2**63 <= whole else float(whole)
    rest: float = struct.unpack_from(">d", part, count + 1)[0]
    return None if math.isnan(rest) else whole - sign * rest


def _decode_part(key: bytes, at: int) -> bytes | int | float | bool | None:
    if key[at] == _STRING:
        end = _STRING_END.search(key, at)
        return key[at + 1:end.start()].replace(b"\0\xff", b"\0") if end else None
    if key[at] in (_FALSE, _TRUE):
        return key[at] == _TRUE
    if _MIRROR - _HUGE <= key[at] <= _HUGE:
        return _decode_number(key[at:at + _NUMBER_BYTES_MAX])
    return None


def decode(key: bytes | bytearray | memoryview, *, text: bool = False) -> tuple[Part, ...]:
    """Returns the parts of a key. Whole numbers of 64 bits are int; strings are bytes, or str."""
    if not isinstance(key, (bytes, bytearray, memoryview)):
        raise TypeError(f"the key must be bytes, not {type(key).__name__}")
    data, at = bytes(key), 0
    parts: list[Part] = []
    while at < len(data):
        part = _decode_part(data, at)
        # each part has only one encoding
        if part is None or not data.startswith(encoded := encode(part), at):
            raise ValueError(f"{data!r} is no key that encode() makes: see its byte {at + 1}")
        parts.append(part.decode() if text and isinstance(part, bytes) else part)
        at += len(encoded)
    return tuple(parts)
