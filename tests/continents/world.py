"""Six real nodes with TLS and a user on the hosts of network.py, and their clients."""
import contextlib
import json
import os
import socket
import ssl
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import flotilla
from network import NEAR_MS, NODES, Network, ip

PROGRAM = os.path.abspath(os.environ["FLOTILLA"])
PASSWORD = "only for this test"
RULES = """
local eu = { { prefix = 'eu/' }, { namespace = 'shop', prefix = 'eu/' },
             { namespace = 'redis', prefix = 'eu:' }, { namespace = 'eushop' } }
local world, cart = { prefix = 'world/' }, { prefix = 'cart/' }
local function is(zone) return function(store) return store.labels.zone == zone end end
return {
  { name = 'eu', scope = eu, prefer_leader = is 'fra',
    may_hold = function(store) return store.labels.area == 'eu' end },
  { name = 'world', scope = world, prefer_leader = is 'fra',
    may_hold = function(store) return ('fra nyc sin'):find(store.labels.zone) ~= nil end },
  { name = 'rest', except = { eu[1], eu[2], eu[3], eu[4], world, cart }, prefer_leader = is 'nyc',
    may_hold = function(store) return store.labels.area ~= 'eu' end },
}
"""
LIBRARY = """#!lua name=counters
redis.register_function('bump', function(keys)
  for _, key in ipairs(keys) do redis.call('INCR', key) end
end)"""
PROCEDURE = "return function(tx, a, b) if b then tx:add(b, 1) end return tx:add(a, 1) end\n"
CONFIG = """return {{
  data_dir = '{node}', address = '{ip}:7700', redis = {{ address = '{ip}:6379' }},
  http = {{ address = '{ip}:7780', data_api = true }}, init = {{ ca_dir = 'ca' }},
  storage = {{ segment_bytes = '16MiB', ballast_bytes = 0 }},
  cluster = {{ labels = 'area={area},zone={node},host={node}', join = '{join}' }},
}}"""


def endpoint(hosts: str) -> str:
    return ",".join(ip(host) + ":7700" for host in hosts.split(","))


def until(what: str, test: Callable[[], object], seconds: float = 300) -> None:
    end, last = time.monotonic() + seconds, None
    while time.monotonic() < end:
        try:
            if test():
                return
        except RuntimeError as error:
            last = error
        time.sleep(1)
    raise RuntimeError(f"waited in vain for {what} ({last})")


class World:
    def __init__(self, folder: str, net: Network) -> None:
        self.dir, self.net = Path(folder), net
        self.nodes: dict[str, subprocess.Popen[bytes]] = {}
        self.ids: dict[str, str] = {}

    def cli(self, *words: object, via: str = "nyc", text: str = "") -> str:
        env = dict(os.environ, FLOTILLA_ENDPOINT=endpoint(via), FLOTILLA_CERTS=f"{self.dir}/admin")
        done = subprocess.run([PROGRAM, *map(str, words)], env=env, cwd=self.dir, text=True,
                              input=text, capture_output=True, timeout=120)
        if done.returncode != 0:
            raise RuntimeError(f"flotilla {words}: {done.stdout}{done.stderr}")
        return done.stdout or done.stderr or "done"

    def json(self, *words: object) -> Any:
        return json.loads(self.cli(*words, "-o", "json"))

    def elections(self) -> float:
        name, count = "flotilla_elections_total", 0.0
        for node in NODES:
            with self.net.on(node):
                lines = self.cli("metrics", "--prefix", name, via=node).splitlines()
            count += sum(float(line.split()[-1]) for line in lines if line.startswith(name))
        return count

    def leader_changes(self) -> set[str]:
        return {f"{line} node={node}" for node in NODES
                for line in (self.dir / f"{node}.log").read_text().splitlines()
                if "leads the region" in line or "transfer_leader" in line}

    def pause_policies(self) -> None:
        """Their splits and transfers of leaders would count as elections."""
        self.cli("policy", "pause")
        until("the end of moves", lambda: all("to" not in r for r in self.json("region", "list")))

    def region(self, key: str, namespace: str = "default") -> Any:
        return self.json("region", "find", key, "-n", namespace)

    def leads(self, node: str, key: str, namespace: str = "default") -> bool:
        return str(self.region(key, namespace)["leader"]) == self.ids[node]

    def holds(self, node: str, key: str) -> bool:
        return any(str(peer["store"]) == self.ids[node] for peer in self.region(key)["peers"])

    def connect(self, via: str = "fra,ams,par", with_password: bool = False,
                **options: Any) -> flotilla.Client:
        certs = self.dir / "admin"
        options |= ({"user": "admin", "password": PASSWORD} if with_password
                    else {"cert_file": f"{certs}/user.crt", "key_file": f"{certs}/user.key"})
        return flotilla.connect(endpoint(via), ca_file=certs / "ca.crt", **options)

    def tls(self, with_certificate: bool = True) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.dir / "admin/ca.crt")
        context.check_hostname = False
        if with_certificate:
            context.load_cert_chain(self.dir / "admin/user.crt", self.dir / "admin/user.key")
        return context

    def write(self, name: str, text: str) -> None:
        (self.dir / name).parent.mkdir(parents=True, exist_ok=True)
        (self.dir / name).write_text(text)

    def start(self, node: str) -> None:
        ready = self.dir / f"{node}.ready"
        with self.net.on(node), open(ready, "w") as out, open(self.dir / f"{node}.log", "a") as log:
            self.nodes[node] = subprocess.Popen([PROGRAM, "start", "--config", node + ".lua"],
                                                cwd=self.dir, stdout=out, stderr=log)
        until(f"the start of {node}", lambda: ready.stat().st_size > 0)

    def kill(self, node: str) -> None:
        self.nodes[node].kill()
        self.nodes[node].wait()

    def found(self) -> None:
        self.cli("cert", "authority", "ca")
        self.cli("cert", "user", "ca", "admin")
        for node, area in NODES.items():
            join = "" if node == "nyc" else endpoint("nyc")
            self.write(node + ".lua", CONFIG.format(node=node, ip=ip(node), area=area, join=join))
            with self.net.on(node):
                until(f"the init of {node}", lambda: self.cli("init", "--config", node + ".lua"))
            self.start(node)
        until("six stores", lambda: self.cli("store", "list").count(" up ") == len(NODES))
        self.ids = {s["labels"]["zone"]: str(s["id"]) for s in self.json("store", "list")}

    def furnish(self) -> None:
        """Adds the user, namespaces and rules. Each namespace has two regions in Europe."""
        self.cli("user", "create", "admin")
        until("the user",
              lambda: self.cli("user", "password", "admin", "--file", "-", text=PASSWORD + "\n"))
        self.write("app/procedures/bump.lua", PROCEDURE)
        for name in ("shop", "eushop"):
            until(name, lambda: self.cli("namespace", "create", name, "--mode=txn", "--history=5m"))
            self.cli("app", "push", "app", "-n", name)
        self.cli("namespace", "create", "redis", "--mode", "redis")
        until("the namespaces for Idempotency-Keys",
              lambda: self.cli("namespace", "list").count("http-idempotency") == 2)
        self.write("policy/rules/places.lua", RULES)
        self.cli("policy", "push", "policy", "--yes", "--no-preview")
        until("the rules", lambda: self.cli("policy", "rules").count(" holds") == 3)
        for key, name in (("eu/m", "shop"), ("eu/m", "eushop"), ("eu:m", "redis")):
            until("a split", lambda: self.cli("region", "split", key, "-n", name))
        self.await_leaders()
        with contextlib.closing(Redis(self, "fra")) as redis:
            redis("FUNCTION", "LOAD", LIBRARY)

    def await_leaders(self) -> None:
        keys = [(key, name) for name in ("shop", "eushop") for key in ("eu/a", "eu/z")]
        keys += [("eu:a", "redis"), ("eu:z", "redis"), ("eu/a", "default"), ("world/a", "default")]
        for key, name in keys:
            until(f"the leader of {key} in {name}", lambda: self.leads("fra", key, name))
        until("the leader of region 1", lambda: self.leads("nyc", "a"))


@contextlib.contextmanager
def world(mtu: int = 1500) -> Iterator[World]:
    with tempfile.TemporaryDirectory(prefix="continents-") as folder, \
            contextlib.closing(Network(os.environ["RELAY"], mtu)) as net:
        w = World(folder, net)
        try:
            net.set_links(NEAR_MS)  # the cluster is set up without distances
            w.found()
            w.furnish()
            net.set_links()
            yield w
        finally:
            for node in w.nodes:
                w.kill(node)


class Redis:
    """The least of a Redis client."""

    def __init__(self, w: World, host: str, with_password: bool = False) -> None:
        plain = socket.create_connection((ip(host), 6379), 10)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket = w.tls(not with_password).wrap_socket(plain)
        self.input = self.socket.makefile("rb")
        if with_password:
            self("AUTH", "admin", PASSWORD)

    def send(self, *words: object) -> None:
        encoded = [str(word).encode() for word in words]
        self.socket.sendall(b"*%d\r\n" % len(encoded)
                            + b"".join(b"$%d\r\n%s\r\n" % (len(e), e) for e in encoded))

    def reply(self) -> object:
        line = self.input.readline()
        kind, rest = line[:1], line[1:-2]
        if kind in (b"", b"-"):
            raise OSError(rest.decode() or "the connection was closed")
        if kind == b"$" and rest != b"-1":
            return self.input.read(int(rest) + 2)[:-2]
        return [self.reply() for _ in range(int(rest))] if kind == b"*" else rest

    def __call__(self, *words: object) -> object:
        self.send(*words)
        return self.reply()

    def close(self) -> None:
        self.input.close()
        self.socket.close()
