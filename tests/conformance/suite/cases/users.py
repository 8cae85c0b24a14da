"""TLS, and the users of a cluster."""

import asyncio
import contextlib
import shutil
import ssl
from pathlib import Path

from ..case import Stage, case
from ..cluster import Cluster, run
from ..driver import Driver, Reply
from ..ports import HOST, address, free_port
from ..verdict import PATIENCE_S, Broken, Skipped, expect, require, until
from .retries import growing_timeouts

PASSWORD = "correct horse battery"


async def certify(s: Stage, kind: str, *folders: str) -> Path:
    """Runs `flotilla cert`, and returns the folder that it has made."""
    paths = [s.folder / folder for folder in folders]
    code, _, errors = await run(s.setup.flotilla, "cert", kind, *paths)
    if code != 0:
        raise Broken(f"flotilla cert has failed: {errors}")
    return paths[-1]


async def start_with_tls(s: Stage, nodes: int) -> Cluster:
    """Makes the authority in the folder `ca`, a cluster without users, and a namespace."""
    ca = await certify(s, "authority", "ca") / "ca.crt"
    node = await certify(s, "node", "ca", "node")
    cluster = await s.new_cluster("nodes", nodes, (
        f"tls = {{ cert_file = [[{node}/node.crt]], key_file = [[{node}/node.key]], "
        f"ca_file = [[{ca}]] }},"))
    s.ns = await s.new_namespace(cluster)
    cluster.options = ["--certs", await certify(s, "user", "ca", "admin")]
    return cluster


async def connect_with(s: Stage, cluster: Cluster, timeout_s: float = PATIENCE_S,
                       **variables: str) -> tuple[Driver, Reply]:
    client = await s.new_driver("environment", **variables)
    return client, await client.attempt(
        "connect", timeout_s, endpoints=",".join(cluster.addresses), namespace=s.ns.name)


async def revocation_list(s: Stage, *revoked: Path) -> str:
    """Returns a list of the authority in the folder `ca`."""
    if shutil.which("openssl") is None:
        raise Skipped("there is no program openssl")
    config, index, ca = s.folder / "ca.cnf", s.folder / "index", s.folder / "ca"
    index.write_text("")
    config.write_text(f"[ca]\ndefault_ca = ours\n[ours]\ndatabase = {index}\ndefault_md = sha256\n"
                      "default_crl_days = 30\ncrl_extensions = none\n[none]\n")
    for words in *(("-revoke", str(path)) for path in revoked), ("-gencrl",):
        code, output, errors = await run("openssl", "ca", "-config", config, "-keyfile",
                                         ca / "ca.key", "-cert", ca / "ca.crt", *words)
        if code != 0:
            raise Broken(f"openssl has failed: {errors}")
    return output


@case(nodes="none")
async def rights(s: Stage) -> None:
    """Users log in by certificate or password, also at the next leader, and have their rights."""
    cluster = await start_with_tls(s, 3)
    ca, anna = str(s.folder / "ca/ca.crt"), await certify(s, "user", "ca", "anna")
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
    logins: dict[str, dict[str, str]] = {
        "anna": {}, "bob": {"FLOTILLA_USER": "bob", "FLOTILLA_PASSWORD": PASSWORD}}
    for user, login in logins.items() if "environment" in clients["bob"].features else ():
        client, reply = await connect_with(s, cluster, PATIENCE_S, FLOTILLA_CERTS=str(anna),
                                           **login)
        reply.expect("OK")
        expect(f"the key of {user}", await client.get(user), "before")
        (await client.attempt("put", key="other", value="v")).expect("PERMISSION_DENIED")
    guesser = await s.new_driver()
    (await guesser.attempt("connect", endpoints=",".join(cluster.addresses), namespace=s.ns.name,
                           ca_file=ca, user="bob", password="wrong")).expect("PERMISSION_DENIED")

    await cluster.kill_node(await s.ns.leader("k"))
    for user, client in clients.items():
        await client.do("put", key=user, value="after")
    expect("the keys", await s.ns.rows(), {"anna": "after", "bob": "after"})


@case(nodes="none")
async def revocations(s: Stage) -> None:
    """No connection is made to a revoked node, or while the revocation list is broken."""
    cluster = await start_with_tls(s, 1)
    certs = s.folder / "admin"
    cluster.options, file = [], certs / "ca.crl"
    empty, full = await revocation_list(s), await revocation_list(s, s.folder / "node/node.crt")
    for text in full, "", "no list", empty + full[:len(full) // 2]:
        file.write_text(text)
        (await connect_with(s, cluster, 2, FLOTILLA_CERTS=str(certs)))[1].expect_no_effect()
    file.unlink()
    file.symlink_to("unmounted")
    (await connect_with(s, cluster, 2, FLOTILLA_CERTS=str(certs)))[1].expect_no_effect()
    file.unlink()

    file.write_text(empty)
    client, reply = await connect_with(s, cluster, FLOTILLA_CERTS=str(certs))
    reply.expect("OK")

    async def reads() -> bool:
        return (await client.attempt("get", key="k")).code == "OK"

    for is_missing in False, True:
        file.write_text(full[:len(full) // 2])
        if is_missing:
            file.unlink()
        await cluster.kill_node(0)
        await cluster.start_node(0)
        await cluster.insist("region", "check")
        (await client.attempt("get", 4, key="k")).expect_no_effect()
        file.write_text(empty)
        await until("the client reads with the mended list", reads)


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
