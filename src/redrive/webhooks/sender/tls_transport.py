"""TLS over a plain transport.

The event loop's own TLS transport runs handshakes in the loop's thread, keeps a closed connection's descriptor until
the peer responds and, without uvloop, fills a 256 KB buffer for each connection.
"""

import asyncio
import contextlib
import ssl
from typing import Final, cast

RECORD_BYTES: Final = 16_384
"""The most data in one TLS record. OpenSSL's memory buffers never shrink, so they get no more than this at a time."""


class TlsSession:
    """A client's TLS state, with its buffers of encrypted bytes. It does no I/O."""

    __slots__ = ("incoming", "outgoing", "ssl_object")

    def __init__(self, context: ssl.SSLContext, host: str) -> None:
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.ssl_object = context.wrap_bio(self.incoming, self.outgoing, server_hostname=host)


class TlsTransport(asyncio.Transport, asyncio.Protocol):
    """The transport of ``protocol``, and the protocol of a socket on which ``session`` has completed its handshake."""

    __slots__ = ("_error", "_protocol", "_session", "_transport")

    def __init__(self, session: TlsSession, protocol: asyncio.Protocol) -> None:
        self._session = session
        self._protocol = protocol
        self._transport: asyncio.Transport
        self._error: ssl.SSLError | None = None

    # -- asyncio.Transport -----------------------------------------------------------------------

    def write(self, data: bytes | bytearray | memoryview) -> None:
        session, records = self._session, []
        try:
            for start in range(0, len(data), RECORD_BYTES):
                session.ssl_object.write(data[start : start + RECORD_BYTES])
                records.append(session.outgoing.read())
        except ssl.SSLError as exc:
            self._error = exc
            self.abort()
        else:
            self._send(b"".join(records))

    def close(self) -> None:
        """Send ``close_notify`` and close, without waiting for the peer's (RFC 8446, 6.1)."""
        with contextlib.suppress(OSError):
            self._session.ssl_object.unwrap()
        self._send(self._session.outgoing.read())
        if self._transport.get_write_buffer_size():
            self._transport.abort()
        else:
            self._transport.close()

    def abort(self) -> None:
        self._transport.abort()

    def is_closing(self) -> bool:
        return self._transport.is_closing()

    def get_write_buffer_size(self) -> int:
        return self._transport.get_write_buffer_size()

    # -- asyncio.Protocol ------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._protocol.connection_made(self)
        if self._session.incoming.pending:  # records that arrived with the end of the handshake
            self.data_received(self._session.incoming.read())

    def data_received(self, data: bytes) -> None:
        """Decrypt a read, and deliver it in one piece so that the protocol notices bytes after a response."""
        pieces: list[bytes] = []
        try:
            is_open = self._decrypt(data, pieces)
        except ssl.SSLError as exc:
            self._error, is_open = exc, False
        if not is_open:
            self.close()  # first, so that the protocol does not reuse the connection after a last response
        elif self._session.outgoing.pending:  # the reply to a key update or renegotiation
            self._send(self._session.outgoing.read())
        if pieces:
            self._protocol.data_received(b"".join(pieces))

    def eof_received(self) -> None:
        self._protocol.eof_received()

    def connection_lost(self, exc: Exception | None) -> None:
        error, self._error = self._error, None
        self._protocol.connection_lost(error or exc)

    def _decrypt(self, data: bytes, pieces: list[bytes]) -> bool:
        """Append the content of each complete record to ``pieces``. Return False at the peer's ``close_notify``."""
        incoming, ssl_object = self._session.incoming, self._session.ssl_object
        for start in range(0, len(data), RECORD_BYTES):
            incoming.write(data[start : start + RECORD_BYTES])
            while incoming.pending:
                try:
                    piece = ssl_object.read(RECORD_BYTES)
                except ssl.SSLWantReadError:
                    break
                if not piece:
                    return False
                pieces.append(piece)
        return True

    def _send(self, records: bytes) -> None:
        if not self._transport.is_closing():
            self._transport.write(records)
