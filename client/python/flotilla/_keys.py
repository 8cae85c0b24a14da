"""Jobs that read and write single keys."""

from collections.abc import Iterable
from itertools import islice

from . import _c
from ._convert import Data, c_bytes, key_list, value_of
from ._engine import OPS_AT_ONCE, Request, Steps
from ._handle import Scope


def read_value(op: _c.Op) -> Steps[bytes | None]:
    return value_of((yield op))


def read_versioned(op: _c.Op) -> Steps[tuple[bytes | None, int]]:
    done = yield op
    return value_of(done), done.version


def write_versioned(op: _c.Op) -> Steps[int]:
    version: int = (yield op).version
    return version


async def read_many(scope: Scope, kind: int, keys: Iterable[Data],
                    stamp: int = 0) -> list[bytes | None]:
    ops = (_c.Op(kind, scope.ns, c_bytes("key", key), expected=stamp) for key in key_list(keys))
    values: list[bytes | None] = []
    while part := list(islice(ops, OPS_AT_ONCE)):
        values += await scope.run(_read_all(part))
    return values


def _read_all(ops: list[_c.Op]) -> Steps[list[bytes | None]]:
    values: list[bytes | None] = [None] * len(ops)
    request: Request = ops
    for _ in ops:
        done = yield request
        values[done.tag % OPS_AT_ONCE], request = value_of(done), None
    return values
