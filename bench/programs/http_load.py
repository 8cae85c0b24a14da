"""The load of bench/http.sh: http_load.py PORT PID CONNECTIONS [CERTIFICATES]"""

import json
import os
import socket
import ssl
import sys
import time
from typing import Any, Optional

PORT, PID, COUNT = map(int, sys.argv[1:4])


class Connection:
    def __init__(self, tls: Optional[ssl.SSLContext]) -> None:
        plain = socket.create_connection(("127.0.0.1", PORT), timeout=70)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket = tls.wrap_socket(plain, server_hostname="127.0.0.1") if tls else plain

    def send(self, method: str, target: str) -> "Connection":
        target += "&namespace=app" if "?" in target else "?namespace=app"
        head = f"{method} /v1/{target} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"
        self.socket.sendall(head.encode())
        return self

    def receive(self) -> Any:
        response = b""
        while not response.endswith(b"}\n"):
            part = self.socket.recv(65536)
            if not part:
                sys.exit("a request got no response")
            response += part
        if not response.startswith(b"HTTP/1.1 200"):
            sys.exit(response.decode())
        return json.loads(response.partition(b"\r\n\r\n")[2])


def resident_kib() -> int:
    with open(f"/proc/{PID}/statm", encoding="ascii") as file:
        return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE") // 1024


def cpu_seconds() -> float:
    with open(f"/proc/{PID}/stat", encoding="ascii") as file:
        return sum(map(int, file.read().split()[13:15])) / os.sysconf("SC_CLK_TCK")


def report(what: str, before_kib: int, probe: Connection) -> None:
    time.sleep(3)
    cpu = cpu_seconds()
    time.sleep(6)
    share, grown = (cpu_seconds() - cpu) / 6, resident_kib() - before_kib
    times = []
    for _ in range(500):
        began = time.monotonic()
        probe.send("GET", "keys/probe").receive()
        times.append((time.monotonic() - began) * 1000)
    times.sort()
    print(
        f"  {what}: {grown / 1024:.0f} MiB more, {grown / COUNT:.1f} KiB each, {share:.0%} of a"
        f" core; a GET takes {times[250]:.2f} ms, p99 {times[495]:.2f} ms",
        flush=True,
    )


def main() -> None:
    tls = None
    if len(sys.argv) > 4:
        tls = ssl.create_default_context(cafile=f"{sys.argv[4]}/ca.crt")
        tls.load_cert_chain(f"{sys.argv[4]}/user.crt", f"{sys.argv[4]}/user.key")
    probe = Connection(tls)
    probe.send("PUT", "keys/probe").receive()
    before = resident_kib()
    connections = []
    for _ in range(COUNT):
        connections.append(Connection(tls))
        connections[-1].send("GET", "keys/probe").receive()
    report("idle", before, probe)

    mark = probe.send("GET", "watch?prefix=config/").receive()["mark"]
    for connection in connections:
        connection.send("GET", f"watch?prefix=config/&mark={mark}&wait=60s")
    report("watching", before, probe)

    began = time.monotonic()
    probe.send("PUT", "keys/config/color").receive()
    if not all(connection.receive()["events"] for connection in connections):
        sys.exit("a watch has missed the event")
    print(f"  an event reaches all in {time.monotonic() - began:.2f} s")

    began = time.monotonic()
    for i, connection in enumerate(connections):
        connection.send("PUT", f"keys/burst/{i}")
    for connection in connections:
        connection.receive()
    grown = (resident_kib() - before) / 1024
    print(f"  a write on each takes {time.monotonic() - began:.2f} s; {grown:.0f} MiB more")


main()
