"""Sends one HTTP request again and again, on one connection.

    http_reads.py PORT TARGET COUNT
"""

import socket
import sys

port, target, count = int(sys.argv[1]), sys.argv[2], int(sys.argv[3])
request = f"GET {target} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()
with socket.create_connection(("127.0.0.1", port)) as connection:
    for _ in range(count):
        connection.sendall(request)
        response = bytearray()
        while not response.endswith(b"}\n"):
            response += connection.recv(1 << 20) or sys.exit("the node has closed the connection")
        if not response.startswith(b"HTTP/1.1 200"):
            sys.exit(response.decode())
