"""Leases and locks."""

import asyncio

from ..case import Stage, case
from ..driver import Driver
from ..faults import ALWAYS, Refuse, Spoil, lose
from ..frames import TXN, Code, Frame
from ..proxy import Link
from ..verdict import expect, require, until
from .retries import growing_timeouts

TTL_MS = 6000  # long enough for renewals on a busy machine
LONG_TTL_MS = 600_000  # for leases that must not expire during their case


async def until_lost(client: Driver, name: str) -> None:
    async def is_lost() -> bool:
        return not (await client.do("held", name=name))["held"]

    await until("the client knows that its lease is lost", is_lost)


async def expect_fenced(s: Stage, client: Driver, name: str) -> None:
    steps = [{"op": "check_lease", "lease": name}, {"op": "put", "key": "guarded", "value": "v"}]
    (await client.attempt("txn", steps=steps)).expect("CONFLICT", "LEASE_EXPIRED")
    expect("the writes of a client that has lost its lock", await s.ns.values("guarded"), [])


@case()
async def renewal(s: Stage) -> None:
    """A lease outlives its TTL, also if a renewal is lost. Its keys go when it is revoked."""
    client = await s.client()
    await client.do("lease", name="l", ttl_ms=TTL_MS)
    await client.do("put", key="attached", value="v", lease="l")
    fault = Spoil(lose)
    s.proxy.intercept({TXN}, fault)
    await s.ns.put("clock", "v", "--ttl", f"{TTL_MS + 1500}ms")
    await s.ns.until_gone("clock")
    require(fault.links, "the client has not renewed its lease")
    expect("the attached key", await client.get("attached"), "v")
    expect("whether the lease is held", (await client.do("held", name="l"))["held"], True)
    await client.do("revoke", name="l")
    await s.ns.until_gone("attached")


@case()
async def lock(s: Stage) -> None:
    """A lock has one holder. A waiter gets it after the release, with a greater token."""
    first, second = await s.client(), await s.client()
    token = (await first.do("lock", name="l", key="lock", ttl_ms=LONG_TTL_MS, wait=False))["token"]
    (await second.attempt("lock", name="l", key="lock", ttl_ms=LONG_TTL_MS, wait=False)).expect(
        "CONFLICT")
    before = len(s.proxy.requests)
    waiter = second.attempt("lock", name="l", key="lock", ttl_ms=LONG_TTL_MS, wait=True)
    await until("the waiter has asked", lambda: len(s.proxy.requests) > before)
    await first.do("txn", steps=[{"op": "check_lease", "lease": "l"},
                                 {"op": "put", "key": "guarded", "value": "v"}])
    require(not waiter.done(), "the wait has ended while the lock was held")
    await first.do("revoke", name="l")
    next_token = (await waiter).expect("OK")["token"]
    require(next_token > token, f"the token {next_token} follows the token {token}")
    expect("the token", next_token, (await s.ns.changes("lock"))[-1].version)


@case(each={"late_renewal": False, "refused_renewal": True})
async def late_grant(s: Stage, refuses: bool) -> None:
    """A lock whose responses outlast its TTL is not held. The error does not deny the write."""
    ttl_ms = 500

    async def delay(link: Link, response: Frame) -> None:
        if refuses:
            s.proxy.intercept({TXN}, Refuse(Code.UNAVAILABLE, ALWAYS))
        await asyncio.sleep(1.1 * ttl_ms / 1000)
        link.send(response)

    client = await s.client()
    for timeout_s in growing_timeouts():
        key = f"lock-{timeout_s}"
        s.proxy.intercept({TXN}, Spoil(delay, ALWAYS))
        reply = await client.attempt("lock", timeout_s + 1, name=key, key=key, ttl_ms=ttl_ms,
                                     wait=False)
        require(reply.code != "OK", f"the lock had expired before each response, but {reply}")
        if await s.ns.changes(key):
            break
    # With CONFLICT, the node has told the client that its key is gone again.
    reply.expect("UNDETERMINED", "LEASE_EXPIRED", *([] if refuses else ["CONFLICT"]))


@case()
async def expired(s: Stage) -> None:
    """A holder that cannot renew knows it before another client has the lock, and is fenced."""
    holder, waiter = await s.client(), await s.client(via=s.ns.cluster.addresses)
    await holder.do("lock", name="l", key="lock", ttl_ms=TTL_MS, wait=False)
    await holder.do("put", key="attached", value="v", lease="l")
    s.proxy.intercept({TXN}, Refuse(Code.UNAVAILABLE, ALWAYS))
    await waiter.do("lock", name="l", key="lock", ttl_ms=LONG_TTL_MS, wait=True)
    require(not (await holder.do("held", name="l"))["held"], "two clients believe to hold the lock")
    s.proxy.heal()
    await s.ns.until_gone("attached")
    await expect_fenced(s, holder, "l")
    (await holder.attempt("put", key="late", value="v", lease="l")).expect("LEASE_EXPIRED")
    await holder.attempt("revoke", name="l")
    require("lock" in await s.ns.rows(), "the former holder has released the lock of the new one")


@case()
async def broken(s: Stage) -> None:
    """A holder learns that its lock was replaced, and does not renew the new one."""
    client = await s.client()
    await client.do("lock", name="l", key="lock", ttl_ms=TTL_MS, wait=False)
    await s.ns.put("lock", "of another client", "--ttl", f"{TTL_MS}ms")
    await until_lost(client, "l")
    await expect_fenced(s, client, "l")
    await s.ns.until_gone("lock")


@case()
async def cancelled_wait(s: Stage) -> None:
    """A wait for a lock can be cancelled, and then does not take the lock."""
    client = await s.client(needs="cancel")
    await s.ns.put("lock", "of another client")
    before = len(s.proxy.requests)
    wait = client.attempt("lock", name="first", key="lock", ttl_ms=LONG_TTL_MS, wait=True)
    await until("the client has asked", lambda: len(s.proxy.requests) > before)
    await client.do("cancel", target=client.last_id)
    (await wait).expect("CANCELLED", "UNDETERMINED")
    await s.ns.delete("lock")
    await s.ns.put("clock", "v", "--ttl", "1500ms")  # time for a surviving waiter to take the lock
    await s.ns.until_gone("clock")
    require("lock" not in await s.ns.rows(), "the cancelled wait has taken the lock")
    await client.do("lock", name="second", key="lock", ttl_ms=LONG_TTL_MS, wait=True)
