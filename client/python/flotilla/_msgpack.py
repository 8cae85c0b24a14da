"""The arguments and results of procedures as MessagePack.

Lua has one kind of string, so str and bytes are sent alike, and all strings come back as bytes, or
all as str: the type must not depend on what a string happens to contain.
"""

import struct
from typing import Any

_DEPTH_MAX = 32
_CONSTANTS = {0xC0: None, 0xC2: False, 0xC3: True}
_NUMBERS = dict(zip(range(0xCA, 0xD4), "fdBHIQbhiq"))
_LENGTHS: dict[int, tuple[str, type]] = {
    0xC4: ("B", bytes), 0xC5: ("H", bytes), 0xC6: ("I", bytes),
    0xD9: ("B", bytes), 0xDA: ("H", bytes), 0xDB: ("I", bytes),
    0xDC: ("H", list), 0xDD: ("I", list), 0xDE: ("H", dict), 0xDF: ("I", dict),
}


def _sized(tag: int, length: int) -> bytes:
    """`tag` is that for a length of 16 bits."""
    is_long = length >= 2**16
    return struct.pack(">BI" if is_long else ">BH", tag + is_long, length)


def _integer(x: int) -> bytes:
    if not -2**63 <= x < 2**64:
        raise ValueError(f"an integer in an argument has at most 64 bits, not {x.bit_length()}")
    if -32 <= x < 128:
        return bytes([x % 256])
    tag = 0xD2 if abs(x) < 2**31 else 0xD3 if x < 0 else 0xCF
    return struct.pack(">B" + _NUMBERS[tag], tag, x)


def pack(x: object, depth: int = 0) -> bytes:
    if x is None or isinstance(x, bool):
        return b"\xc0" if x is None else b"\xc3" if x else b"\xc2"
    if isinstance(x, int):
        return _integer(x)
    if isinstance(x, float):
        return struct.pack(">Bd", 0xCB, x)
    if isinstance(x, (str, bytes, bytearray, memoryview)):
        raw = x.encode(errors="surrogateescape") if isinstance(x, str) else bytes(x)
        return (bytes([0xC4, len(raw)]) if len(raw) < 256 else _sized(0xC5, len(raw))) + raw
    if depth == _DEPTH_MAX:
        raise ValueError(f"an argument contains itself, or has more than {_DEPTH_MAX - 1} levels")
    if isinstance(x, (list, tuple)):
        return _sized(0xDC, len(x)) + b"".join(pack(item, depth + 1) for item in x)
    if isinstance(x, dict):
        items = (pack(item, depth + 1) for pair in x.items() for item in pair)
        return _sized(0xDE, len(x)) + b"".join(items)
    raise TypeError("an argument must be None, bool, int, float, str, bytes, or a list or dict of "
                    f"them, not {type(x).__name__}")


def _take(data: bytes, at: int, text: bool) -> tuple[Any, int]:
    """Returns a value, and the position after it."""
    tag, at = data[at], at + 1
    kind: type | None
    if tag < 0x80 or tag >= 0xE0:
        return tag if tag < 0x80 else tag - 256, at
    if tag in _CONSTANTS:
        return _CONSTANTS[tag], at
    if tag < 0xC0:
        kind, x = (bytes, tag % 32) if tag >= 0xA0 else (list if tag >= 0x90 else dict, tag % 16)
    else:
        form, kind = _LENGTHS.get(tag) or (_NUMBERS[tag], None)
        [x], at = struct.unpack_from(">" + form, data, at), at + struct.calcsize(">" + form)
    if kind is None:
        return x, at
    if kind is bytes:
        [raw] = struct.unpack_from(f"{x}s", data, at)
        return raw.decode(errors="surrogateescape") if text else raw, at + x
    items = []
    for _ in range(x if kind is list else 2 * x):
        item, at = _take(data, at, text)
        items.append(item)
    return items if kind is list else dict(zip(items[::2], items[1::2])), at


def unpack(data: bytes, text: bool = False) -> list[Any]:
    try:
        return list(_take(data, 0, text)[0])
    except (LookupError, TypeError, RecursionError, struct.error) as error:
        raise ValueError("the results of the call are malformed") from error
