"""old_program.py HOST:PORT: a proxy that clears `saves_apps` in the request of `backup create`.

The proxy serves one connection, and prints its own address.
"""
import socket
import struct
import sys
import threading

HEADER, BACKUP_BEGIN = 28, 0x0801


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def copy_requests(client: socket.socket, node: socket.socket) -> None:
    stream = client.makefile("rb")
    while header := stream.read(HEADER):
        length, _, _, method = struct.unpack_from("<IBBH", header)
        body = stream.read(length + 4 - HEADER)
        if method == BACKUP_BEGIN:
            body = body[:-1] + b"\0"  # its last field is `saves_apps`
        start = header[:HEADER - 4]
        node.sendall(start + struct.pack("<I", crc32c(start + bytes(4) + body)) + body)
    node.shutdown(socket.SHUT_WR)


def main() -> None:
    host, port = sys.argv[1].rsplit(":", 1)
    listener = socket.create_server(("127.0.0.1", 0))
    listener.settimeout(60)
    print("%s:%d" % listener.getsockname(), flush=True)
    client, node = listener.accept()[0], socket.create_connection((host, int(port)))
    threading.Thread(target=copy_requests, args=(client, node), daemon=True).start()
    while responses := node.recv(1 << 20):
        client.sendall(responses)


main()
