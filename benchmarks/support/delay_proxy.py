"""A loopback TCP proxy that adds round-trip delay."""

from __future__ import annotations

import contextlib
import queue
import socket
import threading
import time
from collections.abc import Callable, Iterator


def _in_background(work: Callable[..., None], *arguments: object) -> None:
    def run() -> None:
        with contextlib.suppress(OSError):  # a socket was closed
            work(*arguments)

    threading.Thread(target=run, daemon=True).start()


def _forward(source: socket.socket, target: socket.socket, delay_s: float) -> None:
    """Copy data, sending each chunk ``delay_s`` after it arrived, so that the delay does not limit bandwidth."""
    chunks: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()

    def send() -> None:
        for due, data in iter(chunks.get, (0.0, b"")):
            time.sleep(max(0.0, due - time.monotonic()))
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)

    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    _in_background(send)
    try:
        while data := source.recv(1 << 18):
            chunks.put((time.monotonic() + delay_s, data))
    finally:
        chunks.put((0.0, b""))


@contextlib.contextmanager
def delayed(port: int, round_trip_s: float) -> Iterator[int]:
    """Yield a port that forwards to ``port`` with at least ``round_trip_s`` of added delay."""

    def accept(listener: socket.socket) -> None:
        while True:
            client, _ = listener.accept()
            server = socket.create_connection(("127.0.0.1", port))
            _in_background(_forward, client, server, round_trip_s / 2)
            _in_background(_forward, server, client, round_trip_s / 2)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        _in_background(accept, listener)
        yield listener.getsockname()[1]
