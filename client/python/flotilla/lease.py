"""Leases. A lock is a lease with a name that others wait for."""

import math

from . import _c
from ._c import lib
from ._convert import c_bytes, copy, milliseconds
from ._engine import Steps, Task
from ._handle import Object, Scope
from ._thread import blocking, finish, forwarded
from .errors import Conflict, Error, LeaseExpired


class AsyncLease:
    """A key that is renewed in the background, until revoke() or until its client is closed.

    `token` is the fencing token: later holders of `key` have greater ones. The end of `async with`
    revokes the lease, and raises LeaseExpired if it was lost before.
    """

    def __init__(self, scope: Scope) -> None:
        self._object = Object(scope, "lease", lib.flotilla_lease_close)
        self.key, self.token = b"", 0

    async def __aenter__(self) -> "AsyncLease":
        return self

    async def __aexit__(self, kind: object, *_: object) -> None:
        try:
            await self.revoke()
        except Error:
            if kind is None:
                raise

    def left(self) -> float:
        """Returns the seconds that the lease lasts without another renewal. 0: it has ended."""
        if not self._object.is_open:
            return 0.0
        left_ms: int = self._object.now(lib.flotilla_lease_left, self._object.pointer) or 0
        return left_ms / 1000

    async def revoke(self) -> None:
        """Deletes the key, and soon after the attached ones. If that fails, they expire."""
        try:
            if self._object.is_open:
                await self._object.run(self._give_back(), must_run=True)
        except Conflict:
            error = LeaseExpired(f"the lease {self.key!r} had ended before it was revoked")
            error.code = "LEASE_EXPIRED"
            raise error from None
        finally:
            self._forget()

    async def _take(self, function: str, *arguments: object) -> "AsyncLease":
        def take() -> Steps[None]:
            yield self._object.creation(function, *arguments)
            expiry = lib.flotilla_lease_expiry(self._object.pointer).contents
            self.key, self.token = copy(expiry.lease), expiry.lease_version

        try:
            await self._object.run(take())
            self._object.scope.handle.kept.add(self)
            return self
        except BaseException:  # the request of a caller who has left may still get the lease
            self._object.detach(self._give_back())
            self._forget()
            raise

    def _give_back(self) -> Steps[None]:
        if self._object.address:
            yield Task("lease_revoke", self._object.address)

    def _forget(self) -> None:
        self._object.close()
        self._object.scope.handle.kept.discard(self)


class Lease:
    """A key that is renewed in the background, until revoke() or until its client is closed.

    `token` is the fencing token: later holders of `key` have greater ones. The end of `with`
    revokes the lease, and raises LeaseExpired if it was lost before.
    """

    def __init__(self, lease: AsyncLease) -> None:
        self._async, self.key, self.token = lease, lease.key, lease.token

    def __enter__(self) -> "Lease":
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        finish(self._async.__aexit__(kind))

    left = forwarded(AsyncLease.left)
    revoke = blocking(AsyncLease.revoke)


AnyLease = Lease | AsyncLease


def c_expiry(ttl: float | None, lease: AnyLease | None) -> _c.Expiry | None:
    """A ttl of inf, as from ttl(), is no expiry."""
    if lease is None:
        if ttl is None or ttl == math.inf:
            return None
        return _c.Expiry(milliseconds("ttl", ttl, 2**63))
    if ttl is not None:
        raise ValueError("a key has either a ttl or a lease, not both")
    return _c.Expiry(0, c_bytes("lease", lease.key), lease.token)


def addition_expiry(ttl: float | None, lease: AnyLease | None, keep: bool) -> _c.Expiry | None:
    if ttl == math.inf and not keep:  # without an expiry, the key would keep its own
        raise ValueError("an addition cannot remove an expiry: leave out ttl, and call persist()")
    return c_expiry(ttl, lease)


def required_expiry(ttl: float | None, lease: AnyLease | None) -> _c.Expiry | None:
    if ttl is None and lease is None:
        raise TypeError("expire() takes a ttl or a lease; persist() removes them")
    return c_expiry(ttl, lease)
