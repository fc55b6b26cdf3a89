"""wait_proxy.py PORT SERVER_PORT REPLICAS: holds each reply back until so many replicas of a Redis or Valkey have the writes before it.

Job queues send no WAIT of their own. With 0 replicas it only forwards, so that another server can pay the same hop.
"""

import asyncio
import re
import sys

PORT, SERVER_PORT, REPLICAS = map(int, sys.argv[1:])
# The echo tells the reply to WAIT from those that the client has asked for.
WAIT = b"WAIT %d 0\r\nECHO has-waited\r\n" % REPLICAS
WAITED = re.compile(rb":\d+\r\n\$10\r\nhas-waited\r\n")


def first_command(data: bytes, at: int) -> tuple[bytes, int] | None:
    """The name and the end of the command that begins at `at`, if it is complete."""
    name, end = b"", data.find(b"\r\n", at)
    if end < 0:
        return None
    for number in range(int(data[at + 1 : end])):
        at, end = end + 2, data.find(b"\r\n", end + 2)
        if end < 0:
            return None
        at, end = end + 2, end + 2 + int(data[at + 1 : end])
        name = data[at:end].upper() if number == 0 else name
    return (name, end + 2) if end + 2 <= len(data) else None


class Connection:
    def __init__(self) -> None:
        self.unanswered_waits = 0

    async def requests(self, client: asyncio.StreamReader, server: asyncio.StreamWriter) -> None:
        data, is_in_multi, is_subscriber = b"", False, False
        while more := await client.read(1 << 16):
            data, end = data + more, 0
            while command := first_command(data, end):
                name, end = command
                is_in_multi = name == b"MULTI" or (is_in_multi and name not in (b"EXEC", b"DISCARD"))
                is_subscriber |= name.endswith(b"SUBSCRIBE")
            waits = bool(REPLICAS and end) and not (is_in_multi or is_subscriber)
            self.unanswered_waits += waits
            server.write(data[:end] + (WAIT if waits else b""))
            data = data[end:]
        server.close()

    async def replies(self, server: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        held = b""
        while more := await server.read(1 << 16):
            *released, held = WAITED.split(held + more)
            self.unanswered_waits -= len(released)
            if not self.unanswered_waits:
                released, held = [*released, held], b""
            client.write(b"".join(released))
        client.close()


async def serve(client_reader: asyncio.StreamReader, client_writer: asyncio.StreamWriter) -> None:
    server_reader, server_writer = await asyncio.open_connection("127.0.0.1", SERVER_PORT)
    connection = Connection()
    await asyncio.gather(connection.requests(client_reader, server_writer), connection.replies(server_reader, client_writer))


async def main() -> None:
    await (await asyncio.start_server(serve, "127.0.0.1", PORT)).serve_forever()


asyncio.run(main())
