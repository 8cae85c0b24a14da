"""Leases. A lock is a lease with a name that others wait for."""

import math
import time
from collections.abc import Callable
from ctypes import c_void_p

from . import _c
from ._c import lib
from ._convert import Data, c_bytes, copy, milliseconds
from ._handle import Object, Scope, slices
from .errors import Conflict, Error, LeaseExpired, Unavailable, Undetermined


class Lease:
    """A key that is renewed in the background, until revoke() or until its client is closed.

    `token` is the fencing token: later holders of `key` have greater ones. The end of `with`
    revokes the lease, and raises LeaseExpired if it was lost before.
    """

    def __init__(self, owner: Scope, scope: Scope, create: Callable[..., int], *arguments: object):
        self._owner = owner
        self._object = Object(scope, "lease", lib.flotilla_lease_close)
        try:
            scope.call(create, scope.ns, *arguments, self._object.pointer)
            self.key, self.token = self._object.run(_key_and_token)
            owner.handle.kept.add(self)
        except BaseException:
            self._object.close()  # after Ctrl-C the call may still get the lease
            raise

    def __enter__(self) -> "Lease":
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        try:
            self.revoke()
        except Error:
            if kind is None:
                raise

    def left(self) -> float:
        """Returns the seconds that the lease lasts without another renewal. 0: it has ended."""
        left_ms: int = self._object.run(lib.flotilla_lease_left) if self._object.is_open else 0
        return left_ms / 1000

    def revoke(self) -> None:
        """Deletes the key, and soon after the attached ones. If that fails, they expire."""
        try:
            if self._object.is_open:
                self._object.call(lib.flotilla_lease_revoke)
        except Conflict:
            error = LeaseExpired(f"the lease {self.key!r} had ended before it was revoked")
            error.code = "LEASE_EXPIRED"
            raise error from None
        finally:
            self._object.close()
            self._owner.handle.kept.discard(self)
            if self._object.scope is not self._owner:
                self._object.scope.handle.close()


def _key_and_token(lease: c_void_p) -> tuple[bytes, int]:
    expiry = lib.flotilla_lease_expiry(lease).contents
    return copy(expiry.lease), expiry.lease_version


def take_lock(owner: Scope, key: Data, value: Data, ttl: float, wait: float | None) -> Lease:
    arguments = c_bytes("key", key), c_bytes("value", value), milliseconds("ttl", ttl)
    end = math.inf if wait is None else time.monotonic() + wait
    scope, wait_ms = owner, 0
    while True:
        try:
            return Lease(owner, scope, lib.flotilla_lock, *arguments, wait_ms)
        except (Conflict, Unavailable, Undetermined):
            wait_ms = next(slices(end - time.monotonic()))
            if wait_ms == 0:
                if scope is not owner:
                    scope.handle.close()
                raise
        if scope is owner:
            scope = owner.clone()  # the holder may be another thread, which needs the client


def c_expiry(ttl: float | None, lease: Lease | None) -> _c.Expiry | None:
    if lease is None:
        return None if ttl is None else _c.Expiry(milliseconds("ttl", ttl, 2**63))
    if ttl is not None:
        raise ValueError("a key has either a ttl or a lease, not both")
    return _c.Expiry(0, c_bytes("lease", lease.key), lease.token)
