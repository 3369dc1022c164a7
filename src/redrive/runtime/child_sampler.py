"""A worker's requests to the process of a running ``isolate=True`` job: for a sample of its stack, or to stop."""

import contextlib
import json
import socket
import threading
from collections.abc import Callable
from typing import Final

from redrive.domain.delivery import LeaseKey
from redrive.worker.live_stack import StackSample

Sampler = Callable[[], StackSample]
_STOPPING: Final = b"!"


class ChildSampler:
    """The worker's end of the connection. It never waits, so each call returns the response to the previous one."""

    def __init__(self, sock: socket.socket) -> None:
        sock.setblocking(False)
        self._socket = sock
        self._buffer = b""

    def sample(self, key: LeaseKey) -> StackSample | None:
        """Request a sample, and return the latest one of this attempt that has arrived since the last call."""
        with contextlib.suppress(OSError):
            while chunk := self._socket.recv(65536):
                self._buffer += chunk
        with contextlib.suppress(OSError):
            self._socket.send(b"?")
        *lines, self._buffer = self._buffer.split(b"\n")
        if not lines:
            return None
        sampled_key, fields = json.loads(lines[-1])
        return StackSample._make(fields) if tuple(sampled_key) == key else None

    def announce_stop(self) -> None:
        """Tell the child that its worker is shutting down."""
        with contextlib.suppress(OSError):
            self._socket.send(_STOPPING)


def serve_samples(
    sock: socket.socket, running: dict[LeaseKey, Sampler], stopping: threading.Event | None = None
) -> None:
    """In a thread of the child, respond to each request with a sample of the ``running`` attempt."""
    with sock, contextlib.suppress(OSError):
        sock.set_inheritable(False)
        sock.setblocking(True)
        while requests := sock.recv(4096):
            if stopping is not None and _STOPPING in requests:
                stopping.set()
            for key, sample in running.copy().items():
                sock.sendall(json.dumps([key, sample()]).encode() + b"\n")
