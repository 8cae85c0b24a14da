"""Opens a handle for either client."""

import os
import sys
from ctypes import c_uint32, sizeof
from typing import Any

from . import _c
from ._c import lib
from ._convert import c_text, milliseconds
from ._engine import Engine, Settings
from ._handle import Handle, Scope

Path = str | os.PathLike[str]
_DEFAULT_NAMESPACE = 1


async def open_scope(kind: type[Engine], *, namespace: str, timeout: float, exactly_once: bool,
                     prefer_nearest: bool, **texts: Any) -> Scope:
    """`texts` are the other arguments of connect(), named as in struct flotilla_options."""
    settings = Settings(milliseconds("timeout", timeout), exactly_once)
    options = _c.Options(size=sizeof(_c.Options), timeout_ms=settings.timeout_ms, lazy=True,
                         prefer_nearest=prefer_nearest,
                         queue_bytes_max=sys.maxsize,  # the callers that wait are the limit
                         identity=b"python-flotilla/" + lib.flotilla_version())
    if texts["endpoint"] is None:
        texts["endpoint"] = os.environ.get("FLOTILLA_ENDPOINT") or None
    for name, text in texts.items():
        if text is not None:  # paths are absolute, because the files are also opened later
            text = os.fsencode(os.path.abspath(text)) if text and name.endswith("_file") else text
            setattr(options, name, c_text(name, text))
    scope, server = Scope(Handle(kind, options), settings, _DEFAULT_NAMESPACE), _c.Server()
    try:
        await scope.wait("connect")
        scope.now(lib.flotilla_server, server)
        # For a child of fork(). In another cluster, an id would mean another namespace.
        options.cluster_id = server.cluster_id
        return await in_namespace(scope, "namespace_find", c_text("name", namespace))
    except BaseException:
        scope.handle.stop()
        raise


async def in_namespace(scope: Scope, function: str, *arguments: bytes) -> Scope:
    ns = c_uint32()
    await scope.wait(function, *arguments, ns)
    return scope._replace(ns=ns.value)
