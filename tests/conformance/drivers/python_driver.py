"""The driver of the Python client, with its asyncio interface (../README.md has the protocol)."""

import asyncio
import contextlib
import json
import sys
from typing import Any

import flotilla

Json = dict[str, Any]
BYTES = {"key", "value", "start", "end"}
NUMBERS = {"expected", "delta", "mark"}
WRITES = {"put", "delete", "cas_put", "cas_delete", "batch", "txn", "call", "revoke"}


class GaveUp(Exception):
    """The error of the step `fail`."""


def decode(fields: Json) -> Json:
    return {name: bytes.fromhex(value) if name in BYTES else int(value) if name in NUMBERS
            else value for name, value in fields.items()}


class Driver:
    """Each request is the method of its name."""

    def __init__(self) -> None:
        self.client: flotilla.AsyncClient | None = None
        self.watches: dict[str, flotilla.AsyncWatch] = {}
        self.leases: dict[str, flotilla.AsyncLease] = {}
        self.running: dict[int, asyncio.Task[None]] = {}

    def db(self, r: Json) -> flotilla.AsyncClient:
        assert self.client is not None
        return self.client.options(timeout=r["timeout_ms"] / 1000)

    async def hello(self, r: Json) -> Json:
        return {"features": ["concurrent", "cancel", "environment"]}

    async def cancel(self, r: Json) -> None:
        if r["target"] in self.running:
            self.running[r["target"]].cancel()

    async def connect(self, r: Json) -> None:
        names = "namespace", "cluster_id", "ca_file", "cert_file", "key_file", "user", "password"
        self.client = await flotilla.connect_async(
            r["endpoints"], timeout=r["timeout_ms"] / 1000, exactly_once=True,
            **{name: r[name] for name in names if name in r})

    async def get(self, r: Json) -> Json:
        return {"value": await self.db(r).get(r["key"])}

    async def put(self, r: Json) -> None:
        await self.db(r).put(r["key"], r["value"], lease=self.leases.get(r.get("lease", "")),
                             ttl=r["ttl_ms"] / 1000 if "ttl_ms" in r else None)

    async def delete(self, r: Json) -> None:
        await self.db(r).delete(r["key"])

    async def cas_get(self, r: Json) -> Json:
        value, version = await self.db(r).cas_get(r["key"])
        return {"value": value, "version": str(version)}

    async def cas_put(self, r: Json) -> Json:
        return {"version": str(await self.db(r).cas_put(r["key"], r["expected"], r["value"]))}

    async def cas_delete(self, r: Json) -> Json:
        return {"version": str(await self.db(r).cas_delete(r["key"], r["expected"]))}

    async def scan(self, r: Json) -> Json:
        rows = self.db(r).scan(start=r["start"], end=r.get("end"), limit=r.get("limit"),
                               reverse=r.get("reverse", False))
        return {"rows": [row async for row in rows]}

    async def batch(self, r: Json) -> Json:
        batch = self.db(r).batch()
        for write in r["writes"]:
            getattr(batch, write.pop("op"))(**write)
        with contextlib.suppress(flotilla.Conflict):
            await batch.commit()
        return {"results": [getattr(result, "code", "OK") for result in batch.results]}

    async def txn(self, r: Json) -> Json:
        async def attempt(tx: flotilla.AsyncTransaction) -> list[object]:
            reads: list[object] = []
            for step in r["steps"]:
                op, fields = step["op"], {k: v for k, v in step.items() if k != "op"}
                if op in ("get", "scan"):
                    reads.append(await getattr(tx, op)(**fields))
                elif op == "append":
                    reads.append(value := await tx.get(step["key"]))
                    tx.put(step["key"], (value or b"") + step["value"])
                elif op == "check_lease":
                    tx.check_lease(self.leases[step["lease"]])
                elif op == "fail":
                    raise GaveUp
                else:
                    getattr(tx, op)(**fields)
            return reads

        return {"reads": await self.db(r).transaction(attempt)}

    async def call(self, r: Json) -> Json:
        arguments = map(bytes.fromhex, r["arguments"])
        return {"result": await self.db(r).call(r["procedure"], *arguments)}

    async def watch(self, r: Json) -> None:
        self.watches[r["name"]] = await self.db(r).watch(
            start=r["start"], end=r["end"], mark=r.get("mark", 0), previous=True)

    async def watch_next(self, r: Json) -> Json:
        watch = self.watches[r["name"]]
        event = await anext(watch)
        return {**event._asdict(), "version": str(event.version), "mark": str(watch.mark)}

    async def watch_close(self, r: Json) -> None:
        await self.watches.pop(r["name"]).close()

    async def lease(self, r: Json) -> None:
        self.leases[r["name"]] = await self.db(r).lease(r["ttl_ms"] / 1000)

    async def lock(self, r: Json) -> Json:
        lock = self.leases[r["name"]] = await self.db(r).lock(
            r["key"], ttl=r["ttl_ms"] / 1000, wait=r["timeout_ms"] / 1000 if r["wait"] else 0)
        return {"token": str(lock.token)}

    async def held(self, r: Json) -> Json:
        return {"held": self.leases[r["name"]].left() > 0}

    async def revoke(self, r: Json) -> None:
        await self.leases[r["name"]].revoke()

    async def answer(self, r: Json) -> None:
        try:
            reply = await getattr(self, r["op"])(r) or {}
        except flotilla.Undetermined as error:
            reply = {"error": "UNDETERMINED", "message": str(error)}
        except flotilla.Error as error:
            reply = {"error": error.code, "message": str(error),
                     "version": str(getattr(error, "version", 0))}
        except GaveUp:
            reply = {"error": "FAILED", "message": "the transaction has given up"}
        except asyncio.CancelledError:  # by the manual, any cancelled write may take effect
            reply = {"error": "UNDETERMINED" if r["op"] in WRITES else "CANCELLED",
                     "message": "cancelled"}
        except Exception as error:
            reply = {"error": "UNKNOWN", "message": repr(error)}
        del self.running[r["id"]]
        print(json.dumps({"id": r["id"], **reply}, default=bytes.hex), flush=True)


async def main() -> None:
    driver, lines = Driver(), asyncio.StreamReader(limit=16 << 20)
    await asyncio.get_running_loop().connect_read_pipe(
        lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    async for line in lines:
        request = json.loads(line, object_hook=decode)
        driver.running[request["id"]] = asyncio.create_task(driver.answer(request))
    if driver.client is not None:
        await driver.client.close()


asyncio.run(main())
