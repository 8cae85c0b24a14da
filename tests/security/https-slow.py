"""https-slow.py HOST PORT CA_FILE: pauses in a TLS handshake until the full node has closed a
younger connection. Then it asks for /healthz, and prints the status line."""

import contextlib
import socket
import ssl
import sys
from collections.abc import Callable

address = sys.argv[1], int(sys.argv[2])
received, to_send = ssl.MemoryBIO(), ssl.MemoryBIO()
tls = ssl.create_default_context(cafile=sys.argv[3]).wrap_bio(received, to_send, False, address[0])
slow = socket.create_connection(address, timeout=60)


def complete(step: Callable[[], bytes | None]) -> bytes:
    while True:
        with contextlib.suppress(ssl.SSLWantReadError):
            return step() or b""
        slow.sendall(to_send.read())
        received.write(slow.recv(65536) or sys.exit("the node has closed the connection"))


complete(tls.do_handshake)  # its last message stays in `to_send`
stalled = []
for _ in range(200):
    stalled.append(socket.create_connection(address, timeout=60))
    stalled[-1].sendall(b"\x16\x03\x01")
with contextlib.suppress(ConnectionError):
    stalled[0].recv(1)
tls.write(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
print(complete(tls.read).splitlines()[0].decode())
