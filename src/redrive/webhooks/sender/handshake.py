"""TLS handshakes, started at a pace that keeps the event loop responsive.

A handshake takes milliseconds of CPU time. Starting a whole burst at once would delay every other request, and the
handshakes would time out behind each other.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
from typing import Final

from redrive.process import fork
from redrive.webhooks.sender.tls_transport import RECORD_BYTES, TlsSession

_STARTS_PER_ITERATION: Final = 8


class Handshaker:
    """Runs the handshakes of one event loop."""

    def __init__(self) -> None:
        self._reset()
        fork.register_after_fork(self, Handshaker._reset)

    def _reset(self) -> None:
        self._starting = asyncio.Semaphore(_STARTS_PER_ITERATION)

    async def start(self, context: ssl.SSLContext, host: str) -> TlsSession:
        """Return a session whose ClientHello is ready. This waits during a burst, so call it before connecting."""
        async with self._starting:
            session = TlsSession(context, host)
            _advance(session)
            await asyncio.sleep(0)
        return session

    async def finish(self, session: TlsSession, sock: socket.socket) -> None:
        """Complete the handshake, which verifies the peer. Raises OSError, including ``ssl.SSLError``."""
        loop, is_complete = asyncio.get_running_loop(), False
        while True:
            if session.outgoing.pending:
                await loop.sock_sendall(sock, session.outgoing.read())
            if is_complete:
                return
            await asyncio.sleep(0)  # sock_recv need not yield, so a peer that keeps sending could block the loop
            records = await loop.sock_recv(sock, RECORD_BYTES)
            if not records:
                raise ConnectionResetError
            session.incoming.write(records)
            is_complete = _advance(session)


def _advance(session: TlsSession) -> bool:
    """Process the records received so far, and return whether the handshake is complete."""
    try:
        session.ssl_object.do_handshake()
    except ssl.SSLWantReadError:
        return False
    return True
