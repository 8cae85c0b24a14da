"""TLS, and the users of a cluster."""

import asyncio
import contextlib
import ssl
from pathlib import Path

from ..case import Stage, case
from ..cluster import run
from ..ports import HOST, address, free_port
from ..verdict import Broken, expect, require, until
from .retries import growing_timeouts

PASSWORD = "correct horse battery"


async def certify(s: Stage, kind: str, *folders: str) -> Path:
    """Runs `flotilla cert`, and returns the folder that it has made."""
    paths = [s.folder / folder for folder in folders]
    code, _, errors = await run(s.setup.flotilla, "cert", kind, *paths)
    if code != 0:
        raise Broken(f"flotilla cert has failed: {errors}")
    return paths[-1]


@case(nodes="none")
async def rights(s: Stage) -> None:
    """Users log in by certificate or password, also at the next leader, and have their rights."""
    ca = str(await certify(s, "authority", "ca") / "ca.crt")
    node = await certify(s, "node", "ca", "node")
    anna = await certify(s, "user", "ca", "anna")
    cluster = await s.new_cluster("nodes", 3, (
        f"tls = {{ cert_file = [[{node}/node.crt]], key_file = [[{node}/node.key]], "
        f"ca_file = [[{ca}]] }},"))
    s.ns = await s.new_namespace(cluster)
    cluster.options = ["--certs", await certify(s, "user", "ca", "admin")]
    for user in "admin", "anna", "bob":
        await cluster.insist("user", "create", user, done_if="exists")
    await cluster.insist("user", "password", "bob", text=PASSWORD)
    for user in "anna", "bob":
        for right in "read", "write":
            await cluster.insist("user", "grant", user, right, "-n", s.ns.name, "--prefix", user)

    async def is_known_everywhere() -> bool:
        return all([(await run(
            s.setup.flotilla, "-e", at, "--certs", anna, "--user", "bob", "--password-file",
            "/dev/stdin", "kv", "delete", "-n", s.ns.name, "bob/none", text=PASSWORD))[0] == 0
            for at in cluster.addresses])

    await until("all nodes know the last right", is_known_everywhere, Broken)
    clients = {
        "anna": await s.client(via=cluster.addresses, ca_file=ca, cert_file=f"{anna}/user.crt",
                               key_file=f"{anna}/user.key"),
        "bob": await s.client(via=cluster.addresses, ca_file=ca, user="bob", password=PASSWORD),
    }
    for user, client in clients.items():
        await client.do("put", key=user, value="before")
        (await client.attempt("put", key="other", value="v")).expect("PERMISSION_DENIED")
    guesser = await s.new_driver()
    (await guesser.attempt("connect", endpoints=",".join(cluster.addresses), namespace=s.ns.name,
                           ca_file=ca, user="bob", password="wrong")).expect("PERMISSION_DENIED")

    await cluster.kill_node(await s.ns.leader("k"))
    for user, client in clients.items():
        await client.do("put", key=user, value="after")
    expect("the keys", await s.ns.rows(), {"anna": "after", "bob": "after"})


@case(nodes="none", each={"other_authority": ("node", "other"), "user": ("user", "ca")})
async def impostor(s: Stage, certificate: tuple[str, str]) -> None:
    """A server without a node's certificate of the client's authority gets no password."""
    kind, authority = certificate
    for name in {"ca", authority}:
        await certify(s, "authority", name)
    files = await certify(s, kind, authority, "impostor")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(files / f"{kind}.crt", files / f"{kind}.key")
    handshakes: list[object] = []
    context.sni_callback = lambda *hello: handshakes.append(hello)  # also called without a name
    received = bytearray()

    async def listen(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            received.extend(await reader.read(4096))

    port = free_port()
    s.stack.callback((await asyncio.start_server(listen, HOST, port, ssl=context)).close)
    for timeout_s in growing_timeouts():
        client = await s.new_driver()
        reply = await client.attempt("connect", timeout_s + 2, endpoints=address(port),
                                     namespace="none", ca_file=str(s.folder / "ca/ca.crt"),
                                     user="bob", password=PASSWORD)
        reply.expect_no_effect()
        if handshakes:
            break
    require(not received, "the client has accepted the certificate, and has sent a request")
