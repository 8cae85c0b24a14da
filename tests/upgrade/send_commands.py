"""Sends each line of standard input as a Redis command, and prints it with its reply.

    send_commands.py PORT

A first word in lower case takes out of the reply what depends on the time, or on the order of
storage. The output is part of the recorded rows in data/, so its format cannot change.
"""
import hashlib
import socket
import sys
from collections.abc import Callable
from typing import Any

link = socket.create_connection(("127.0.0.1", int(sys.argv[1])), 60).makefile("rwb")


def read() -> Any:
    line = link.readline()[:-2].decode("latin1")
    if line[0] in "$*" and int(line[1:]) < 0:
        return None
    if line[0] == "$":
        return link.read(int(line[1:]) + 2)[:-2].decode("latin1")
    if line[0] == "*":
        return [read() for _ in range(int(line[1:]))]
    return int(line[1:]) if line[0] == ":" else line


def ask(words: list[str]) -> Any:
    link.write(b"*%d\r\n" % len(words))
    for word in words:
        text = word.encode().decode("unicode_escape").encode("latin1")
        link.write(b"$%d\r\n%s\r\n" % (len(text), text))
    link.flush()
    return read()


def only(reply: Any, names: list[str]) -> Any:
    if isinstance(reply[0], list):
        return [only(item, names) for item in reply]
    return [dict(zip(reply[::2], reply[1::2]))[name] for name in names]


FILTERS: dict[str, Callable[[Any], Any]] = {
    "sorted": sorted,
    "pairs": lambda reply: sorted(zip(reply[::2], reply[1::2])),
    "pending": lambda reply: [[entry, consumer, count] for entry, consumer, _, count in reply],
    "digest": lambda reply: hashlib.sha256(ascii(reply).encode()).hexdigest(),
}

for command in sys.stdin:
    words = command.split()
    if words[0] == "only":
        result = only(ask(words[2:]), words[1].split(","))
    elif words[0] in FILTERS:
        result = FILTERS[words[0]](ask(words[1:]))
    else:
        result = ask(words)
    print(command.strip()[:80], "->", ascii(result))
