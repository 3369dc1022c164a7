"""Handshake counts and the safety of long-lived connections, with real TLS and a stepped clock."""

import asyncio
import contextlib
import ctypes
import gc
import socket
import ssl
import struct
import threading
import tracemalloc
from collections.abc import AsyncIterator
from math import inf
from typing import Any

import pytest
from tests.support.certificates import Authority
from tests.support.scripted_server import request_size
from tests.support.sender_rig import LONG, FakeResolver, Fault, Response, Sender, Tls, both_loops, endpoint, request
from tests.support.services.needs import required
from tests.support.waiting import until_async

pytestmark = pytest.mark.promise("idle-connections-kept")
NETWORK_DELAY_S = 0.4


@pytest.fixture(scope="module")
def tls(tmp_path_factory) -> tuple[ssl.SSLContext, Tls]:
    authority = Authority(tmp_path_factory.mktemp("keys"), "ca")
    pair = authority.issue("receiver", host="*.hooks.example")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pair.cert_file, pair.key_file)
    return context, Tls(authority.file)


class ReceiverConnection(asyncio.Protocol):
    def __init__(self, traffic: Traffic) -> None:
        self.traffic, self.received, self.closes_at = traffic, b"", inf

    def connection_made(self, transport: Any) -> None:
        self.transport = transport
        self.traffic.connections.append(self)

    def data_received(self, data: bytes) -> None:
        self.received += data
        if self.traffic.now + NETWORK_DELAY_S >= self.closes_at:  # the request and the close cross on the network
            self.transport.abort()
        elif request_size(self.received):
            self.received, self.closes_at = b"", self.traffic.now + self.traffic.timeout_s
            self.transport.write(b"HTTP/1.1 200 OK\r\n%bContent-Length: 2\r\n\r\nok" % self.traffic.header)


class Traffic:
    """A sender, and a receiver that closes idle connections after ``timeout_s``. Only :meth:`wait` moves the clock."""

    def __init__(self, client_tls: Tls, timeout_s: float, announced: int | None, **options: Any) -> None:
        self.loop: Any = asyncio.get_running_loop()
        self.now = self.loop.time()
        self.timeout_s, self.client_tls, self.port = timeout_s, client_tls, 0
        self.header = b"" if announced is None else b"Keep-Alive: max=100, timeout=%d\r\n" % announced
        self.connections: list[ReceiverConnection] = []
        self.addresses = ["127.0.0.1"]
        resolver = FakeResolver(**{f"h{number}_hooks_example": self.addresses for number in range(8)})
        self.sender = Sender(resolver=resolver, **options)

    @property
    def handshakes(self) -> int:
        return len(self.connections)

    async def send(self, host: int = 0, body: bytes = b"{}") -> Any:
        target = endpoint(self.port, f"h{host}.hooks.example", scheme="https", tls=self.client_tls, guard=only_receiver)
        return await self.sender.send(request(target, body, timeouts=LONG, max_response_body=65_536))

    async def wait(self, seconds: float) -> None:
        steps = max(1, round(seconds * 2))
        for _ in range(steps):
            self.now += seconds / steps
            for connection in self.connections:
                if connection.closes_at <= self.now and not connection.transport.is_closing():
                    connection.transport.close()
            self.loop.skip(0)
            for _ in range(3):
                await asyncio.sleep(0)

    async def deliver(self, count: int, every_s: float, hosts: int = 1) -> None:
        for number in range(count):
            assert isinstance(await self.send(number % hosts), Response)
            await self.wait(every_s / hosts)


def only_receiver(address: Any) -> str | None:
    return None if str(address) == "127.0.0.1" else "private"


@contextlib.asynccontextmanager
async def open_traffic(
    tls: tuple[ssl.SSLContext, Tls], timeout_s: float = 60, announced: int | None = None, **options: Any
) -> AsyncIterator[Traffic]:
    server_context, client_tls = tls
    traffic = Traffic(client_tls, timeout_s, announced, **options)
    server = await traffic.loop.create_server(lambda: ReceiverConnection(traffic), "127.0.0.1", 0, ssl=server_context)
    traffic.port = server.sockets[0].getsockname()[1]
    traffic.loop.time = lambda: traffic.now
    try:
        yield traffic
    finally:
        await traffic.sender.close()
        server.close()
        for connection in traffic.connections:
            connection.transport.abort()
        await server.wait_closed()


@pytest.mark.slow
@both_loops
@pytest.mark.parametrize(("announced", "handshakes"), [(60, 5), (None, 6)])
def test_webhook_every_five_seconds_needs_at_most_one_handshake_in_fifty(run, tls, announced, handshakes):
    async def main() -> None:
        async with open_traffic(tls, announced=announced) as traffic:
            await traffic.deliver(300, every_s=5)
            assert traffic.handshakes == handshakes

    run(main())


@both_loops
@pytest.mark.parametrize(
    ("timeout_s", "announced", "gaps"),
    [
        (5, None, [4.8, 4.9, 5, 4.7, 4.99]),
        (5, 5, [4.8, 4.8]),
        (2, 2, [1.8, 1.8]),
        (2, None, [2.5, 1.8]),
        (10, None, [5, 6.5, 9.8, 9.8]),
        (10, 60, [11, 9.8, 301, 9.8]),
    ],
)
def test_no_request_is_written_as_the_receiver_closes(run, tls, timeout_s, announced, gaps):
    async def main() -> None:
        async with open_traffic(tls, timeout_s, announced) as traffic:
            for gap_s in [*gaps, 0]:
                await traffic.deliver(1, gap_s)

    run(main())


@both_loops
def test_learning_a_timeout_costs_one_handshake_even_as_the_gaps_grow(run, tls):
    async def main() -> None:
        async with open_traffic(tls) as traffic:
            for gap_s in (3.2, 5, 8, 20, 40, 0):
                await traffic.deliver(1, gap_s)
            assert traffic.handshakes == 2

    run(main())


@both_loops
def test_retired_connection_closes_soon_if_its_replacement_gets_no_response(run, tls, monkeypatch):
    """The receiver may serve only one connection at a time."""

    async def main() -> None:
        async with open_traffic(tls) as traffic:
            await traffic.deliver(1, every_s=5)
            monkeypatch.setattr(ReceiverConnection, "data_received", lambda self, data: None)
            sending = asyncio.create_task(traffic.send())
            await traffic.wait(2)
            assert traffic.sender.connections == 2
            await traffic.wait(2)
            assert traffic.sender.connections == 1
            sending.cancel()
            await asyncio.wait([sending])

    run(main())


@both_loops
def test_response_of_many_records_can_end_with_close_notify(run, tls, monkeypatch):
    body = bytes(range(256)) * 200

    def respond(self: ReceiverConnection, data: bytes) -> None:
        self.transport.write(b"HTTP/1.1 200 OK\r\n\r\n" + body)
        self.transport.close()

    async def main() -> None:
        async with open_traffic(tls) as traffic:
            assert await traffic.send() == Response(200, (), body)

    monkeypatch.setattr(ReceiverConnection, "data_received", respond)
    run(main())


@both_loops
def test_reuse_resumes_after_a_receivers_restart(run, tls):
    async def main() -> None:
        async with open_traffic(tls, timeout_s=2, announced=60) as traffic:
            await traffic.deliver(1, every_s=5)
            traffic.timeout_s = 60
            await traffic.deliver(60, every_s=5)
            assert traffic.handshakes <= 4

    run(main())


@both_loops
def test_shortest_timeout_applies_when_an_endpoints_servers_differ(run, tls):
    async def main() -> None:
        async with open_traffic(tls) as traffic:
            for traffic.timeout_s in (5, 5, 60, 5, 60):
                await traffic.deliver(1, every_s=4.8)

    run(main())


@both_loops
def test_ssrf_check_runs_again_for_a_connection_that_grew_old_while_idle(run, tls):
    async def main() -> None:
        async with open_traffic(tls, announced=60, max_age_s=10) as traffic:
            await traffic.deliver(1, every_s=11)
            traffic.addresses[:] = ["127.0.0.2"]
            assert (await traffic.send()).fault is Fault.FORBIDDEN

    run(main())


@both_loops
def test_idle_connection_closes_after_a_minute_whatever_the_receiver_announces(run, tls):
    async def main() -> None:
        async with open_traffic(tls, inf, announced=10**30) as traffic:
            await traffic.deliver(1, every_s=59)
            assert traffic.sender.connections == 1
            await traffic.wait(2)
            assert traffic.sender.connections == 0

    run(main())


@pytest.mark.slow
@both_loops
def test_timeouts_are_learned_with_only_one_spare_connection(run, tls):
    async def main() -> None:
        async with open_traffic(tls, max_connections=5) as traffic:
            await traffic.deliver(24, every_s=5, hosts=4)
            handshakes = traffic.handshakes
            await traffic.deliver(8, every_s=5, hosts=4)
            assert traffic.handshakes == handshakes

    run(main())


@both_loops
def test_idle_connection_keeps_neither_payload_nor_large_buffers(run, tls):
    async def main() -> None:
        async with open_traffic(tls) as traffic:
            await traffic.send()
            tracemalloc.start()
            try:
                assert isinstance(await traffic.send(1, bytes(500_000)), Response)
                gc.collect(1)
                size, _ = tracemalloc.get_traced_memory()
            finally:
                tracemalloc.stop()
            assert size < 256 * 1024 + 100_000  # the receiver's end has a buffer of 256 KB

    run(main())


@both_loops
def test_computing_a_handshake_does_not_delay_an_open_connection(run, tls, monkeypatch):
    do_handshake, is_computing, may_finish = ssl.SSLObject.do_handshake, threading.Event(), threading.Event()

    def slow_handshake(self: ssl.SSLObject) -> None:
        is_computing.set()
        assert may_finish.wait(10)
        do_handshake(self)

    async def main() -> None:
        async with open_traffic(tls) as traffic:
            await traffic.send()
            monkeypatch.setattr(ssl.SSLObject, "do_handshake", slow_handshake)
            connecting = asyncio.create_task(traffic.send(1))
            assert await asyncio.to_thread(is_computing.wait, 10)
            assert isinstance(await traffic.send(), Response)
            may_finish.set()
            assert isinstance(await connecting, Response)

    run(main())


@pytest.mark.full
@both_loops
def test_connection_whose_peer_disappeared_is_replaced_before_writing(run, tls):
    """The kernel's keepalive timer cannot be stepped, so this takes four seconds."""
    required("Linux")
    so_attach_filter, drop_all = 26, ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0))

    async def main() -> None:
        async with open_traffic(tls, announced=60) as traffic:
            del traffic.loop.time
            await traffic.send(0)
            await traffic.send(1)
            sock = traffic.connections[1].transport.get_extra_info("socket")
            await until_async(lambda: not unacknowledged(sock))
            sock.setsockopt(socket.SOL_SOCKET, so_attach_filter, struct.pack("HP", 1, ctypes.addressof(drop_all)))
            await until_async(lambda: any(idle.is_unreachable() for idle in traffic.sender._pools._unused))
            assert [type(await traffic.send(host)) for host in (0, 1)] == [Response, Response]
            assert traffic.handshakes == 3

    def unacknowledged(sock: socket.socket) -> int:
        return struct.unpack("24xI", sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 28))[0]

    run(main())
