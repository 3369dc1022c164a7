"""The sender's HTTP protocol on a transport without a socket."""

import asyncio
import socket
from collections.abc import Iterable

from tests.support.sender_rig import build_request

from redrive.webhooks.observation import Observation
from redrive.webhooks.sender.pool import Pools
from redrive.webhooks.sender.protocol import SenderConnection
from redrive.webhooks.sender.request import HttpEndpoint, IPAddress


def allow(address: IPAddress) -> str | None:
    return None


ENDPOINT = HttpEndpoint("http", "a.example", 80, guard=allow)


class FakeTransport(asyncio.Transport):
    def __init__(self) -> None:
        super().__init__()
        self.written: list[bytes] = []
        self.closed: str | None = None
        self.unsent = 0

    def write(self, data: bytes) -> None:  # type: ignore[override]
        self.written.append(data)

    def close(self) -> None:
        self.closed = self.closed or "close"

    def abort(self) -> None:
        self.closed = self.closed or "abort"

    def is_closing(self) -> bool:
        return self.closed is not None

    def get_write_buffer_size(self) -> int:
        return self.unsent


class Rig:
    """One connection with a slot, no network."""

    def __init__(self, **limits: int) -> None:
        self.pools = Pools(
            asyncio.get_running_loop(), max_connections=4, max_per_endpoint=4, idle_s=3.0, max_age_s=300.0
        )
        self.pool = self.pools.pool(ENDPOINT)
        self.pools.acquire(self.pool, fresh=False)
        self.ends = socket.socketpair()
        self.transport = FakeTransport()
        self.connection = SenderConnection(self.pools, self.pool, self.ends[0], secure=False)
        self.connection.has_slot = True
        self.connection.connection_made(self.transport)
        self.request = build_request(ENDPOINT, b"/", [], b"{}", **limits)

    def start(self) -> asyncio.Future[Observation]:
        return self.connection.exchange(self.request, 0.0, 1e9)

    def feed(self, pieces: Iterable[bytes]) -> None:
        for piece in pieces:
            if self.transport.closed is not None:
                return
            self.connection.data_received(piece)

    @property
    def reusable(self) -> bool:
        return self.connection in self.pool.idle

    def close(self) -> None:
        self.connection.connection_lost(None)
        if self.pools._clock is not None:
            self.pools._clock.cancel()
        for end in self.ends:
            end.close()
