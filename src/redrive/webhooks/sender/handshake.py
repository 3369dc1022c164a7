"""TLS handshakes, computed in threads.

A handshake takes milliseconds of CPU time, during which OpenSSL releases the GIL. In the event loop, a burst of new
connections would use only one core and delay every other request. The threads never wait for the network.
"""

import asyncio
import os
import socket
import ssl
from functools import partial
from typing import Final

from redrive.process import fork
from redrive.process.threads import DaemonExecutor
from redrive.webhooks.sender.tls_transport import RECORD_BYTES, TlsSession

_THREADS: Final = min(4, os.cpu_count() or 1)


class Handshaker:
    """Runs the handshakes of one event loop."""

    def __init__(self) -> None:
        self._reset()
        fork.register_after_fork(self, Handshaker._reset)

    def _reset(self) -> None:
        self._threads = DaemonExecutor(_THREADS, "redrive-tls")
        self._starting = asyncio.Semaphore(4 * _THREADS)
        """Keeps the threads' queue short, so that a handshake in progress does not time out behind new ones."""

    async def start(self, context: ssl.SSLContext, host: str) -> TlsSession:
        """Return a session whose ClientHello is ready. This waits during a burst, so call it before connecting."""
        async with self._starting:
            session = TlsSession(context, host)
            await self._advance(session)
        return session

    async def finish(self, session: TlsSession, sock: socket.socket) -> None:
        """Complete the handshake, which verifies the peer. Raises OSError, including ``ssl.SSLError``."""
        loop, is_complete = asyncio.get_running_loop(), False
        while True:
            if session.outgoing.pending:
                await loop.sock_sendall(sock, session.outgoing.read())
            if is_complete:
                return
            records = await loop.sock_recv(sock, RECORD_BYTES)
            if not records:
                raise ConnectionResetError
            session.incoming.write(records)
            is_complete = await self._advance(session)

    def close(self) -> None:
        """Let the threads exit."""
        self._threads.shutdown(wait=False)

    async def _advance(self, session: TlsSession) -> bool:
        try:
            step = self._threads.start(partial(_compute_step, session))
        except RuntimeError:  # no thread can be started
            return _compute_step(session)
        return await step


def _compute_step(session: TlsSession) -> bool:
    """Process the records received so far, and return whether the handshake is complete."""
    with fork.FORK_LOCK:  # a child must not inherit a lock that OpenSSL holds
        try:
            session.ssl_object.do_handshake()
        except ssl.SSLWantReadError:
            return False
    return True
