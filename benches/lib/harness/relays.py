"""Lines between nodes, which delay and count the bytes, and can be cut."""

import asyncio
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress


class Relays:
    def __init__(self, round_trip: float) -> None:
        self.round_trip, self.is_cut = round_trip, False
        self.bytes, self.loop = 0, asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def open(self, port: int) -> int:
        """A port that leads to this one."""

        async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with suppress(OSError):
                far_reader, far_writer = await asyncio.open_connection("127.0.0.1", port)
                await asyncio.gather(self.carry(reader, far_writer), self.carry(far_reader, writer))
            writer.close()

        server = asyncio.run_coroutine_threadsafe(asyncio.start_server(relay, "127.0.0.1", 0), self.loop).result()
        return int(server.sockets[0].getsockname()[1])

    async def carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        is_silent = False
        while data := await reader.read(1 << 16):
            is_silent |= self.is_cut
            if not is_silent:
                self.bytes += len(data)
                self.loop.call_later(self.round_trip / 2, writer.write, data)
        self.loop.call_later(self.round_trip, writer.close)

    @contextmanager
    def cut(self) -> Iterator[None]:
        """Silences for good each connection that sends meanwhile, and closes none."""
        self.is_cut = True
        yield
        self.is_cut = False
