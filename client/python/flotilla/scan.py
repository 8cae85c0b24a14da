"""Rows of scans."""

from collections.abc import Iterator
from ctypes import c_void_p
from typing import NamedTuple

from . import _c
from ._c import lib
from ._convert import copy
from ._handle import Object
from .errors import error_of


class Row(NamedTuple):
    key: bytes
    value: bytes


class VersionedRow(NamedTuple):
    key: bytes
    value: bytes
    version: int


def _read_page(scan: c_void_p) -> tuple[list[VersionedRow], bool]:
    """Returns the rows of one response, and whether more may follow."""
    page, row, error = [], _c.Row(), _c.Error()
    while lib.flotilla_scan_next(scan, row, error):
        page.append(VersionedRow(copy(row.key), copy(row.value), row.version))
        if not lib.flotilla_scan_ready(scan):
            return page, True
    if error.code:
        raise error_of(error.code, error.message)
    return page, False


def rows_of(scan: Object) -> Iterator[VersionedRow]:
    more = True
    while more:
        page, more = scan.run(_read_page)
        yield from page
