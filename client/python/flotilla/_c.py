"""The structs and functions of libflotilla. tests/test_abi.py compares them with the C headers."""

import ctypes
import os
from ctypes import POINTER, Structure, c_bool, c_char, c_char_p, c_int, c_size_t, c_void_p
from ctypes import c_int64 as i64
from ctypes import c_uint32 as u32
from ctypes import c_uint64 as u64
from typing import Any

OK = 0
OP_GET, OP_CALL = 1, 8
CHECK_VERSION, CHECK_ABSENT, CHECK_EXISTS, CHECK_VALUE = range(4)
WATCH_EVERY_CHANGE, WATCH_PREVIOUS, WATCH_KEY = 1, 2, 4
EVENT_PUT, EVENT_DELETE, EVENT_EXPIRE = 1, 2, 3


class Error(Structure):
    _fields_ = [("code", c_int), ("backoff_ms", u32), ("message", c_char * 500)]


class Bytes(Structure):
    _fields_ = [("data", POINTER(c_char)), ("len", c_size_t)]


class Value(Structure):
    _fields_ = [("found", c_bool), ("version", u64), ("data", c_void_p), ("len", c_size_t)]


class Options(Structure):
    _fields_ = [
        ("size", c_size_t), ("endpoint", c_char_p), ("cluster_id", c_char_p),
        ("identity", c_char_p), ("timeout_ms", u32), ("connect_ms", u32), ("inflight_max", u32),
        ("queue_bytes_max", c_size_t), ("lazy", c_bool), ("cert_file", c_char_p),
        ("key_file", c_char_p), ("ca_file", c_char_p), ("user", c_char_p), ("password", c_char_p),
        ("crl_file", c_char_p), ("node_names", c_char_p), ("zone", c_char_p),
    ]


class Server(Structure):
    _fields_ = [
        ("identity", c_char * 64), ("cluster_id", c_char * 33), ("node_id", u64),
        ("protocol", u32), ("frame_max", u32), ("inflight_max", u32),
    ]


class Namespace(Structure):
    _fields_ = [("id", u32), ("name", c_char * 65), ("mode", c_char * 16)]


class Range(Structure):
    _fields_ = [
        ("start", Bytes), ("end", Bytes), ("limit", u64), ("page", u32), ("keys_only", c_bool),
    ]


class Row(Structure):
    _fields_ = [("key", Bytes), ("value", Bytes), ("version", u64)]


class Op(Structure):
    _fields_ = [
        ("kind", c_int), ("ns", u32), ("key", Bytes), ("value", Bytes), ("expected", u64),
        ("conditional", c_bool), ("want_current", c_bool), ("batch", c_void_p), ("count", u32),
        ("timeout_ms", u32), ("procedure", c_char_p),
    ]


class Completion(Structure):
    _fields_ = [
        ("tag", u64), ("code", c_int), ("backoff_ms", u32), ("message", c_char_p),
        ("found", c_bool), ("version", u64), ("hlc", u64), ("first", u64), ("value", Bytes),
    ]


class Expiry(Structure):
    _fields_ = [("ttl_ms", u64), ("lease", Bytes), ("lease_version", u64)]


class Item(Structure):
    _fields_ = [
        ("found", c_bool), ("key", Bytes), ("value", Bytes), ("version", u64), ("expires", u64),
        ("lease", Bytes),
    ]


class Event(Structure):
    _fields_ = [
        ("kind", c_int), ("catch_up", c_bool), ("has_previous", c_bool), ("key", Bytes),
        ("value", Bytes), ("previous", Bytes), ("version", u64), ("stamp", u64),
    ]


_OBJECT, _NEW, _ERROR = c_void_p, POINTER(c_void_p), POINTER(Error)
_SCAN = [c_int, _OBJECT, u32, POINTER(Range), _NEW, _ERROR]

# The name without "flotilla_": the types of the result and of the arguments.
FUNCTIONS: dict[str, list[Any]] = {
    "version": [c_char_p],
    "code_name": [c_char_p, c_int],
    "error_class": [c_int, c_int],
    "free": [None, c_void_p],
    "value_free": [None, POINTER(Value)],
    "open": [c_int, POINTER(Options), _NEW, _ERROR],
    "close": [None, _OBJECT],
    "server": [c_int, _OBJECT, POINTER(Server)],
    "set_timeout": [None, _OBJECT, u32],
    "set_staleness": [None, _OBJECT, u32],
    "set_at": [None, _OBJECT, u64],
    "set_exactly_once": [None, _OBJECT, c_bool],
    "set_trace": [c_bool, _OBJECT, c_char_p],
    "seen": [u64, _OBJECT],
    "set_seen": [None, _OBJECT, u64],
    "namespace_find": [c_int, _OBJECT, c_char_p, POINTER(u32), _ERROR],
    "namespace_create": [c_int, _OBJECT, c_char_p, c_char_p, POINTER(u32), _ERROR],
    "namespace_drop": [c_int, _OBJECT, c_char_p, _ERROR],
    "namespace_list": [c_int, _OBJECT, POINTER(POINTER(Namespace)), POINTER(c_size_t), _ERROR],
    "raw_put": [c_int, _OBJECT, u32, Bytes, Bytes, _ERROR],
    "get": [c_int, _OBJECT, u32, Bytes, POINTER(Value), _ERROR],
    "delete": [c_int, _OBJECT, u32, Bytes, _ERROR],
    "cas_put": [c_int, _OBJECT, u32, Bytes, u64, Bytes, POINTER(u64), POINTER(Value), _ERROR],
    "cas_get": [c_int, _OBJECT, u32, Bytes, POINTER(Value), _ERROR],
    "cas_delete": [c_int, _OBJECT, u32, Bytes, POINTER(u64), POINTER(u64), POINTER(Value), _ERROR],
    "scan": _SCAN,
    "scan_reverse": _SCAN,
    "cas_scan": _SCAN,
    "cas_scan_reverse": _SCAN,
    "scan_next": [c_bool, _OBJECT, POINTER(Row), _ERROR],
    "scan_ready": [c_bool, _OBJECT],
    "scan_close": [None, _OBJECT],
    "delete_range": [c_int, _OBJECT, u32, POINTER(Range), POINTER(u64), _ERROR],
    "cas_delete_range": [c_int, _OBJECT, u32, POINTER(Range), POINTER(u64), _ERROR],
    "batch_new": [_OBJECT],
    "batch_free": [None, _OBJECT],
    "batch_put": [c_int, _OBJECT, u32, Bytes, Bytes],
    "batch_delete": [c_int, _OBJECT, u32, Bytes],
    "batch_cas_put": [c_int, _OBJECT, u32, Bytes, u64, Bytes],
    "batch_cas_delete": [c_int, _OBJECT, u32, Bytes, POINTER(u64)],
    "batch_commit": [c_int, _OBJECT, _OBJECT, _ERROR],
    "batch_result": [c_int, _OBJECT, c_size_t, POINTER(u64)],
    "queue_open": [c_int, _OBJECT, _NEW, _ERROR],
    "queue_close": [None, _OBJECT],
    "queue_submit": [c_int, _OBJECT, POINTER(Op), u64, _ERROR],
    "queue_next": [c_bool, _OBJECT, c_int, POINTER(Completion)],
    "fd": [c_int, _OBJECT],
    "events": [ctypes.c_short, _OBJECT],
    "timeout": [c_int, _OBJECT],
    "end_waits": [None, _OBJECT],
    "get_tso": [c_int, _OBJECT, u32, POINTER(u64), _ERROR],
    "admin": [c_int, _OBJECT, c_char_p, c_char_p, POINTER(c_char_p), _ERROR],
    "txn_begin": [c_int, _OBJECT, u32, _NEW, _ERROR],
    "txn_close": [None, _OBJECT],
    "txn_get": [c_int, _OBJECT, Bytes, POINTER(Item), _ERROR],
    "txn_scan": [
        c_int, _OBJECT, POINTER(Range), c_bool, POINTER(POINTER(Item)), POINTER(c_size_t), _ERROR],
    "txn_put": [c_int, _OBJECT, Bytes, Bytes, POINTER(Expiry), _ERROR],
    "txn_delete": [c_int, _OBJECT, Bytes, _ERROR],
    "txn_add": [c_int, _OBJECT, Bytes, i64, _ERROR],
    "txn_touch": [c_int, _OBJECT, Bytes, u64, _ERROR],
    "txn_check": [c_int, _OBJECT, Bytes, c_int, u64, Bytes, _ERROR],
    "txn_commit": [c_int, _OBJECT, c_void_p, _ERROR],
    "txn_retry": [c_bool, _OBJECT, _ERROR],
    "put_expiring": [c_int, _OBJECT, u32, Bytes, Bytes, POINTER(Expiry), POINTER(u64), _ERROR],
    "increment": [c_int, _OBJECT, u32, Bytes, i64, POINTER(i64), _ERROR],
    "lease_grant": [c_int, _OBJECT, u32, Bytes, u32, _NEW, _ERROR],
    "lock": [c_int, _OBJECT, u32, Bytes, Bytes, u32, c_int, _NEW, _ERROR],
    "lease_expiry": [POINTER(Expiry), _OBJECT],
    "lease_left": [u32, _OBJECT],
    "lease_revoke": [c_int, _OBJECT, _ERROR],
    "lease_close": [None, _OBJECT],
    "watch_open": [c_int, _OBJECT, u32, POINTER(Range), u64, u32, _NEW, _ERROR],
    "watch_next": [c_bool, _OBJECT, c_int, POINTER(Event), _ERROR],
    "watch_mark": [u64, _OBJECT],
    "watch_close": [None, _OBJECT],
}


def _load() -> ctypes.CDLL:
    try:
        library = ctypes.CDLL(os.environ.get("FLOTILLA_LIBRARY") or "libflotilla.so.0")
        for name, (result, *arguments) in FUNCTIONS.items():
            function = getattr(library, "flotilla_" + name)
            function.restype, function.argtypes = result, arguments
    except (OSError, AttributeError) as error:
        raise ImportError(
            f"libflotilla is missing or too old ({error}): install the package libflotilla0, "
            "run `make install`, or set FLOTILLA_LIBRARY to the path of the library"
        ) from None
    return library


lib = _load()
