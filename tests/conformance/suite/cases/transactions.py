"""Transactions and procedures."""

import asyncio
from typing import Any

from ..case import Stage, case
from ..faults import Spoil
from ..frames import CALL, TXN, Code, refusal
from ..proxy import Exchange
from ..verdict import expect, until


@case()
async def commit(s: Stage) -> None:
    """A transaction spans regions, reads its own writes, and adds with 64 bits."""
    await s.ns.split("m")
    client = await s.client()
    for key in "a", "b", "y":
        await client.do("put", key=key, value="old")
    reply = await client.do("txn", steps=[
        {"op": "get", "key": "absent"},
        {"op": "append", "key": "a", "value": "er"},
        {"op": "delete", "key": "b"},
        {"op": "put", "key": "x", "value": ""},
        {"op": "get", "key": "a"},
        {"op": "get", "key": "b"},
        {"op": "scan", "start": "a", "end": "z"},
        {"op": "add", "key": "zum", "delta": 2**60},
        {"op": "add", "key": "zum", "delta": -1},
    ])
    expect("the reads", reply["reads"],
           [None, "old", "older", None, [["a", "older"], ["x", ""], ["y", "old"]]])
    expect("the keys", await s.ns.rows(),
           {"a": "older", "x": "", "y": "old", "zum": str(2**60 - 1)})


@case()
async def rollback(s: Stage) -> None:
    """A transaction that fails writes nothing."""
    client = await s.client()
    await client.do("put", key="text", value="no number")
    put = {"op": "put", "key": "k", "value": "v"}
    (await client.attempt("txn", steps=[put, {"op": "fail"}])).expect("FAILED")
    (await client.attempt("txn", steps=[put, {"op": "add", "key": "text", "delta": 1}])).expect(
        "NOT_A_NUMBER")
    expect("the keys", await s.ns.rows(), {"text": "no number"})


GET, SCAN = {"op": "get", "key": "k"}, {"op": "scan", "start": "a", "end": "m"}
PUT = {"op": "put", "key": "out", "value": "v"}


@case(each={
    "changed_key": ("old", [GET, PUT], "new"),
    "new_key": (None, [GET, PUT], "new"),
    "phantom": (None, [SCAN, PUT], [["k", "new"]]),
})
async def conflict(s: Stage, variant: tuple[str | None, list[Any], Any]) -> None:
    """If what a transaction has read changes before its commit, it runs again."""
    before, steps, read = variant
    if before is not None:
        await s.ns.put("k", before)

    async def interfere(exchange: Exchange) -> None:
        await s.ns.put("k", "new")
        s.proxy.heal()
        await exchange.forward()

    client = await s.client()
    s.proxy.intercept({TXN}, interfere)
    expect("what the last attempt has read", (await client.do("txn", steps=steps))["reads"], [read])
    expect("the writes to the key", await s.ns.values("out"), ["v"])


@case()
async def turn(s: Stage) -> None:
    """A transaction commits although a rival writes its key before each of its commits."""
    puts: list[asyncio.Task[Any]] = []

    async def interfere(exchange: Exchange) -> None:
        puts.append(asyncio.create_task(s.ns.put("k", str(len(puts)))))
        await asyncio.wait(puts[-1:], timeout=0.5)  # it waits once the transaction has its turn
        await exchange.forward()

    client = await s.client()
    s.proxy.intercept({TXN}, interfere)
    await client.do("txn", steps=[GET, PUT])
    s.proxy.heal()
    await asyncio.gather(*puts)
    expect("the writes to the key", await s.ns.values("out"), ["v"])


@case()
async def internal_error(s: Stage) -> None:
    """A transaction does not run again after INTERNAL, which leaves open whether it is applied."""
    client = await s.client()
    await client.do("put", key="k", value="1")
    s.proxy.intercept({TXN}, Spoil(
        lambda link, response: link.send(refusal(response, Code.INTERNAL))))
    reply = await client.attempt("txn", steps=[{"op": "get", "key": "other"},
                                               {"op": "append", "key": "k", "value": "2"}])
    expect("the writes to the key", await s.ns.values("k"), ["1", "12"])
    reply.expect("INTERNAL", "UNDETERMINED", "OK")


@case()
async def calls(s: Stage) -> None:
    """A call finds its home region, and returns the procedure's result or error."""
    await s.ns.push_app()
    await s.ns.split("m")
    client = await s.client()
    for key, text, result in ("a", "1", "1"), ("z", "2", "2"), ("a", "3" * 300, "1" + "3" * 300):
        reply = await client.do("call", procedure="append", arguments=[key, text])
        expect("the result", reply["result"], result)
    for procedure, code in (("refuse", "CALL_REFUSED"), ("raise", "CALL_FAILED"),
                            ("none", "NOT_FOUND")):
        (await client.attempt("call", procedure=procedure, arguments=["z"])).expect(code)
    expect("the writes to the key", await s.ns.values("z"), ["2"])


@case()
async def waiting_call(s: Stage) -> None:
    """A call waits in tx:wait() until its key is written, or until its timeout."""
    await s.ns.push_app()
    client = await s.client()
    # A client cannot know that the call still waits if the response misses the deadline.
    (await client.attempt("call", timeout_s=1, procedure="take", arguments=["other"])).expect(
        "CALL_WAITS", "DEADLINE_EXCEEDED", "UNDETERMINED")
    before = s.proxy.count({CALL})
    call = client.attempt("call", procedure="take", arguments=["job"])
    await until("the call is sent", lambda: s.proxy.count({CALL}) > before)
    await s.ns.put("job", "work")
    expect("the result", (await call).expect("OK")["result"], "work")
    expect("the writes to the key", await s.ns.values("job"), ["work", None])
