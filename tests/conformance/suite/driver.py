"""A driver process, and its protocol (README.md).

In the cases, bytes are strings with one character for each byte, and 64-bit numbers are integers.
"""

import asyncio
import contextlib
import json
import os
from collections.abc import Callable
from dataclasses import dataclass
from typing import IO, Any

from .cluster import kill
from .verdict import PATIENCE_S, Broken, Failed, require, short

_BYTES = {"key", "value", "start", "end", "previous", "arguments", "result", "rows", "reads"}
_NUMBERS = {"version", "expected", "delta", "token", "mark"}
_LOGIN = {"FLOTILLA_CERTS", "FLOTILLA_NODE_NAMES", "FLOTILLA_USER", "FLOTILLA_PASSWORD"}
_LINE_BYTES_MAX = 16 << 20
_GRACE_S = 20  # a reply that is so much later than its deadline counts as a hang

# After these errors a write may have been applied.
IN_DOUBT = {"UNDETERMINED", "RESULT_LOST"}


def _convert(item: Any, of_bytes: Callable[[str], str], of_number: Callable[[Any], object],
             name: str = "") -> Any:
    if isinstance(item, dict):
        return {name: _convert(value, of_bytes, of_number, name)
                for name, value in item.items() if value is not None}
    if isinstance(item, list):
        return [_convert(value, of_bytes, of_number, name) for value in item]
    if item is not None and name in _BYTES:
        return of_bytes(item)
    return of_number(item) if name in _NUMBERS else item


@dataclass
class Reply:
    request: dict[str, Any]
    fields: dict[str, Any]

    def __getitem__(self, name: str) -> Any:
        require(name in self.fields, f"there is no {name!r} in the reply: {self}")
        return self.fields[name]

    def __str__(self) -> str:
        return f"{short(self.request)} returned {short(self.fields)}"

    def get(self, name: str) -> Any:
        return self.fields.get(name)

    @property
    def code(self) -> str:
        return str(self.fields.get("error", "OK"))

    def expect(self, *codes: str) -> "Reply":
        require(self.code in codes, f"expected {' or '.join(codes)}, but {self}")
        return self

    def expect_no_effect(self) -> None:
        require(self.code not in {"OK", *IN_DOUBT},
                f"expected an error that says that nothing was done, but {self}")


class Driver:
    def __init__(self, process: asyncio.subprocess.Process, log: Callable[[str], None]) -> None:
        self.features: list[str] = []
        self.last_id = 0
        self._process, self._log = process, log
        self._awaited: dict[int, asyncio.Future[dict[str, Any]]] = {}
        self._reader = asyncio.create_task(self._read_replies())

    @staticmethod
    async def start(command: list[str], errors: IO[str], log: Callable[[str], None],
                    variables: dict[str, str]) -> "Driver":
        pipe = asyncio.subprocess.PIPE
        inherited = {name: value for name, value in os.environ.items() if name not in _LOGIN}
        try:
            return Driver(await asyncio.create_subprocess_exec(
                *command, stdin=pipe, stdout=pipe, stderr=errors, limit=_LINE_BYTES_MAX,
                env=inherited | variables), log)
        except OSError as error:
            raise Broken(f"could not start the driver: {error}") from None

    async def do(self, op: str, **fields: Any) -> Reply:
        """Sends a request that must succeed."""
        return (await self.attempt(op, **fields)).expect("OK")

    async def get(self, key: str) -> Any:
        return (await self.do("get", key=key)).get("value")

    def attempt(self, op: str, timeout_s: float = PATIENCE_S,
                **fields: Any) -> asyncio.Task[Reply]:
        """Sends a request at once. Its id is `last_id`."""
        assert self._process.stdin is not None
        self.last_id += 1
        request = {"id": self.last_id, "op": op, "timeout_ms": int(timeout_s * 1000), **fields}
        self._log(f"request {short(request)}")
        self._awaited[self.last_id] = asyncio.Future()
        line = json.dumps(_convert(request, lambda text: text.encode("latin-1").hex(), str))
        if not self._reader.done():
            self._process.stdin.write(line.encode() + b"\n")
        task = asyncio.create_task(self._reply(request, self._awaited[self.last_id], timeout_s))
        task.add_done_callback(lambda _: task.cancelled() or task.exception())  # may be abandoned
        return task

    async def finish(self) -> None:
        """Ends the input of the driver, which must then exit."""
        assert self._process.stdin is not None
        self._process.stdin.close()
        with contextlib.suppress(asyncio.TimeoutError):
            await asyncio.wait_for(self._process.wait(), PATIENCE_S)
        code = self._process.returncode
        require(code is not None, "the driver does not exit at the end of its input")
        require(code == 0, f"the driver has exited with {code} at the end of its input")

    async def close(self) -> None:
        assert self._process.stdin is not None
        self._process.stdin.close()
        self._reader.cancel()
        await kill(self._process)

    async def _reply(self, request: dict[str, Any], fields: asyncio.Future[dict[str, Any]],
                     timeout_s: float) -> Reply:
        waits: list[asyncio.Future[Any]] = [fields, self._reader]
        await asyncio.wait(waits, timeout=timeout_s + _GRACE_S, return_when="FIRST_COMPLETED")
        if not fields.done():
            reason = "an event is missing" if request["op"] == "watch_next" else "the client hangs"
            if self._reader.done():
                reason = self._reader.result()
            raise Failed(f"no reply to {short(request)}: {reason}")
        reply = Reply(request, fields.result())
        require(reply.code == "OK" or reply.get("message"), f"an error has no message: {reply}")
        return reply

    async def _read_replies(self) -> str:
        """Returns why there are no more."""
        assert self._process.stdout is not None
        line = b""
        try:
            while line := await self._process.stdout.readline():
                fields = _convert(json.loads(line),
                                  lambda text: bytes.fromhex(text).decode("latin-1"), int)
                self._log(f"reply {short(fields)}")
                self._awaited.pop(fields["id"]).set_result(fields)
        except (ValueError, TypeError, KeyError) as error:
            return f"the driver has written an invalid line ({error!r}): {short(line)}"
        return f"the driver has exited with {await self._process.wait()}"
