"""A proxy on the loopback interface that delays one request.

    hold_request.py PORT NODE FLAG TEXT...

It waits for requests with these texts, in their order. At the last one it creates the file FLAG,
and passes no request on any connection until the file is removed.
"""
import asyncio
import sys
from asyncio import StreamReader, StreamWriter
from pathlib import Path

port, node, flag = int(sys.argv[1]), sys.argv[2], Path(sys.argv[3])
awaited = [text.encode() for text in sys.argv[4:]]


async def relay(source: StreamReader, sink: StreamWriter, has_requests: bool) -> None:
    try:
        while data := await source.read(1 << 20):
            if has_requests and awaited and awaited[0] in data:
                awaited.pop(0)
                if not awaited:
                    flag.touch()
            while has_requests and flag.exists():
                await asyncio.sleep(0.1)
            sink.write(data)
            await sink.drain()
    except ConnectionError:
        pass
    sink.close()


async def connect(reader: StreamReader, writer: StreamWriter) -> None:
    node_reader, node_writer = await asyncio.open_connection('127.0.0.1', int(node.rsplit(':')[-1]))
    await asyncio.gather(relay(reader, node_writer, True), relay(node_reader, writer, False))


async def main() -> None:
    server = await asyncio.start_server(connect, '127.0.0.1', port)
    print('ready', flush=True)
    await server.serve_forever()


asyncio.run(main())
