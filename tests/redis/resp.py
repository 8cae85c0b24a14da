"""A small client of the Redis protocol, whose replies keep their RESP type."""
import socket
from typing import Any, List, NamedTuple, Sequence, Union

Word = Union[bytes, str, int]


class Reply(NamedTuple):
    kind: str  # the first byte of the reply, such as '$' or '*'
    value: Any  # bytes; a list of replies; None for a null


def encode(command: Sequence[Word]) -> bytes:
    words = [w if isinstance(w, bytes) else str(w).encode() for w in command]
    return b'*%d\r\n' % len(words) + b''.join(b'$%d\r\n%s\r\n' % (len(w), w) for w in words)


class Connection:
    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(('127.0.0.1', port), timeout=120)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile('rb')

    def read(self) -> Reply:
        line = self.input.readline()
        if not line:
            raise ConnectionError('the server has closed the connection')
        kind, text = chr(line[0]), line[1:-2]
        if kind == '_' or kind in '$*' and text == b'-1':
            return Reply(kind, None)
        if kind in '$=':
            return Reply(kind, self.input.read(int(text) + 2)[:-2])
        if kind in '*~%':
            return Reply(kind, [self.read() for _ in range(int(text) * (2 if kind == '%' else 1))])
        return Reply(kind, text)

    def pipeline(self, commands: Sequence[Sequence[Word]]) -> List[Reply]:
        self.socket.sendall(b''.join(map(encode, commands)))
        return [self.read() for _ in commands]

    def call(self, *command: Word) -> Reply:
        return self.pipeline([command])[0]
