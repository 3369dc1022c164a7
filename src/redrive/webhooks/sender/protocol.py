"""The HTTP/1.1 protocol for one connection, with one request at a time.

llhttp (httptools) does the parsing. This module adds checks for ambiguous framing, HTTP versions and unsolicited bytes.
A rejected head goes to :mod:`~redrive.webhooks.sender.lenient_parser`, because its status still determines the outcome.
Section numbers in comments refer to RFC 9112.

Each exchange has one future. It resolves to a :class:`Response` when the head is complete and the body has ended or
failed, or to a :class:`TransportFailure` if no complete head arrives. A request is never written twice.
"""

import asyncio
import errno
import select
import socket
import ssl
from typing import Any, Final, NamedTuple, cast

import httptools

from redrive.webhooks.observation import Fault, Observation, Phase, Response, TransportFailure
from redrive.webhooks.sender.idle_timeouts import announced_timeout
from redrive.webhooks.sender.lenient_parser import MAX_INTERIM, InvalidHead, parse_lenient_head
from redrive.webhooks.sender.owner import ConnectionOwner
from redrive.webhooks.sender.request import PreparedRequest
from redrive.webhooks.sender.tcp_keepalive import has_missed_probe
from redrive.webhooks.sender.tls import tls_code

NEVER: Final = float("inf")
_NO_BODY_STATUSES = frozenset((204, 304))
_MAX_CACHED_BYTES: Final = 2048
_SLACK_BYTES: Final = 65_536
"""Bytes that chunk headers, extensions and trailers may use beyond eight times the body cap."""


class _CachedHead(NamedTuple):
    """A cached response head that arrived in one read together with a body of known length."""

    head: bytes
    size: int
    status: int
    headers: tuple[tuple[bytes, bytes], ...]


class SenderConnection(asyncio.Protocol):
    """A pooled connection with its response parser and at most one request in flight.

    The pool's timer checks ``deadline`` (event loop time). It is the request's deadline while one is in flight, and the
    idle timeout otherwise.
    """

    __slots__ = (
        "__weakref__",
        "_body",
        "_body_bytes_in_read",
        "_body_size",
        "_bytes_received",
        "_cached_head",
        "_chunked",
        "_complete",
        "_descriptor",
        "_has_extra_data",
        "_head_done",
        "_headers",
        "_interim_count",
        "_is_nonstandard",
        "_keep_alive",
        "_length",
        "_parser",
        "_poll",
        "_raw_head",
        "_reason_size",
        "_request",
        "_response_started",
        "_status",
        "_total_at",
        "_transport",
        "announced_timeout_s",
        "broken",
        "deadline",
        "fault",
        "has_slot",
        "max_age_at",
        "pool",
        "pools",
        "requests_served",
        "responded_at",
        "secure",
        "waiter",
    )

    def __init__(
        self, pools: ConnectionOwner[SenderConnection], pool: Any, sock: socket.socket, *, secure: bool
    ) -> None:
        """Wrap a socket. ``pools`` manages all connections, and ``pool`` is the group that this one belongs to."""
        self.pools = pools
        self.pool = pool
        self.secure = secure
        self.has_slot = False
        """Whether the connection counts towards the limit on open connections."""
        self.deadline = NEVER
        """Event loop time at which the request in flight, or else the idle connection, times out."""
        self.max_age_at = NEVER
        """Event loop time after which the connection is too old to reuse."""
        self.responded_at: float | None = None
        """Event loop time of the last response after which the connection stayed open."""
        self.announced_timeout_s: int | None = None
        """The idle timeout in the latest ``Keep-Alive`` header."""
        self.requests_served = 0
        self.fault = Fault.LOST
        self.waiter: asyncio.Future[Observation] | None = None
        """The future for the result of the request in flight, or None if the connection is idle."""
        self._transport: asyncio.Transport | None = None
        self._parser = httptools.HttpResponseParser(self)
        self._descriptor = sock.fileno()
        self._poll = select.poll()
        self._poll.register(self._descriptor, select.POLLIN)
        self.broken: str | None = None
        """The reason the connection is unusable, such as a close or unsolicited data. None if it is usable."""
        self._cached_head: _CachedHead | None = None
        """An earlier response's status line and headers, so that identical ones need no parsing."""

    # -- pool interface --------------------------------------------------------------------------

    def fileno(self) -> int:
        """Return the socket's file descriptor, or -1 if the connection is not open."""
        return -1 if self._transport is None or self._transport.is_closing() else self._descriptor

    def readable(self) -> bool:
        """Return whether the socket has data, an EOF or a reset that the event loop has not processed yet."""
        is_closing = self._transport is not None and self._transport.is_closing()
        return self.broken is not None or is_closing or bool(self._poll.poll(0))

    def is_unreachable(self) -> bool:
        """Return whether the peer has stopped acknowledging TCP keepalive probes."""
        return self.fileno() >= 0 and has_missed_probe(self._descriptor)

    def is_alive(self) -> bool:
        """Return whether the peer still keeps this unused connection open."""
        return not (self.readable() or self.is_unreachable())

    def abort(self) -> None:
        """Close immediately and free the slot. The future of any request in flight is abandoned."""
        self.waiter = None
        self._mark_broken("closed")
        if self._transport is not None:
            self._transport.abort()

    def abandon(self) -> None:
        """Close and forget a connection whose opening was interrupted. uvloop never reports that it has closed one."""
        self.abort()
        self._transport = None
        self.pools.closed(self)

    def close(self) -> None:
        """Close an idle or finished connection gracefully, freeing its slot immediately."""
        transport = self._transport
        if transport is None or transport.get_write_buffer_size() > 0:
            self.abort()  # a graceful close would hang if the peer never reads
            return
        self._mark_broken("closed")
        transport.close()

    def _mark_broken(self, reason: str) -> None:
        """Mark the connection as unusable, keeping the first reason, and free its place in the connection pool."""
        if self.broken is None:
            self.broken = reason
        self.deadline = NEVER
        if self.has_slot:
            self.pools.discard(self)

    # -- the exchange ----------------------------------------------------------------------------

    def exchange(self, request: PreparedRequest, now: float, total_at: float) -> asyncio.Future[Observation]:
        """Send ``request`` in one write and return a future for the result. Times are event loop times."""
        transport = cast("asyncio.Transport", self._transport)
        self._request = request
        self._total_at = total_at
        self._bytes_received = 0
        self._response_started = self._head_done = False
        first_byte_at = now + request.timeouts.first_byte
        self.deadline = first_byte_at if first_byte_at < total_at else total_at
        self.pools.check_by(self.deadline)
        self.requests_served += 1
        waiter: asyncio.Future[Observation] = self.pools.loop.create_future()
        self.waiter = waiter
        if request.on_send is not None:
            request.on_send()
        transport.write(request.wire)
        return waiter

    def _start_response(self) -> None:
        """Reset the parsing state for a new response."""
        self._headers: list[tuple[bytes, bytes]] = []
        self._body: list[bytes] = []
        self._body_size = self._interim_count = self._status = self._reason_size = 0
        self._length: int | None = None
        self._complete = self._has_extra_data = self._chunked = False
        self._is_nonstandard = False
        self._raw_head = b""

    def expire(self) -> None:
        """Time out the current request, or let the pool decide about an idle connection."""
        if self.waiter is None:
            if self.is_alive():
                self.pools.outlived(self)
            else:
                self.close()
        elif self._head_done:
            self._finish_response(truncated=True, reuse=False)
        else:
            self._fail(Fault.TIMEOUT, "total" if self.deadline == self._total_at else "first_byte")

    def shut_down(self) -> None:
        """End the current request on shutdown, keeping the response if its head has arrived."""
        if self._head_done:
            self._finish_response(truncated=True, reuse=False)
        else:
            self._fail(Fault.LOST, "shutdown")

    def _fail(self, fault: Fault, detail: str) -> None:
        """Fail a request that has no response head. It was written, so it may have taken effect."""
        phase = Phase.HEAD if self._response_started or fault is Fault.MALFORMED else Phase.SEND
        self._resolve_waiter(TransportFailure(phase, fault, sent=True, detail=detail))
        self.abort()

    def _finish_response(self, *, truncated: bool, reuse: bool) -> None:
        """Complete the request with its response, even if the body is incomplete."""
        body = self._body[0] if len(self._body) == 1 else b"".join(self._body)
        cap = self._request.max_response_body
        if len(body) > cap:
            body = body[:cap]
        # Settle first: release may hand this connection to the next exchange at once.
        self._resolve_waiter(Response(self._status, tuple(self._headers), body, truncated))
        if reuse:
            if (timeout_s := announced_timeout(self._headers)) is not None:
                self.announced_timeout_s = timeout_s
            self._headers, self._body, self._raw_head = [], [], b""
            self.pools.release(self)
        elif truncated:
            self.abort()
        else:
            self.close()

    def _finish_from_cache(self, cached_head: _CachedHead, data: bytes) -> None:
        """Complete the request without parsing, because its response head is identical to the cached one.

        The total length also matches, so the message ends exactly at the end of ``data``.
        """
        self._head_done = True
        request = self._request
        if request.on_head is not None:
            request.on_head()
        start = len(cached_head.head)
        cap = request.max_response_body
        truncated = cached_head.size - start > cap
        body = data[start : start + cap] if truncated else data[start:]
        self._resolve_waiter(Response(cached_head.status, cached_head.headers, body, truncated))
        if self._is_flushed():
            self.pools.release(self)
        else:
            self.abort()

    def _is_flushed(self) -> bool:
        """Return whether the request was fully written. If the response came first, the connection is not reusable."""
        transport = cast("asyncio.Transport", self._transport)
        return not transport.get_write_buffer_size() and not transport.is_closing()

    def _resolve_waiter(self, observation: Observation) -> None:
        waiter, self.waiter = self.waiter, None
        del self._request  # an idle connection must not keep the payload in memory
        self.deadline = NEVER
        if waiter is not None and not waiter.done():
            waiter.set_result(observation)

    # -- asyncio.Protocol ------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self.pools.opened(self)

    def data_received(self, data: bytes) -> None:
        """Parse response bytes, and finish the request once the response is complete, too large or malformed.

        The head is the status line and headers. A head identical to the cached one skips parsing. One that the strict
        parser (llhttp) cannot be trusted with is marked as nonstandard and goes to a lenient parser.
        """
        if self.waiter is None:
            self._handle_disconnect("unsolicited")  # RFC 9112, 9.2: no request is outstanding
            self.abort()
            return
        if not self._bytes_received:
            cached_head = self._cached_head
            if (
                cached_head is not None
                and len(data) == cached_head.size
                and data.startswith(cached_head.head)
                and len(cached_head.head) <= self._request.max_response_head
            ):
                self._finish_from_cache(cached_head, data)
                return
            self.deadline = self._total_at
            self._start_response()
            # llhttp would skip blank lines and accept RTSP/ and ICE/ here.
            if not (data.startswith(b"HTTP/1.") or b"HTTP/1.".startswith(data)):
                self._is_nonstandard = True
        self._bytes_received += len(data)
        if self._head_done:
            self._feed_parser(data)
            self._finish_if_ended(data, had_head=True)
        else:
            self._receive_head(data)

    def _receive_head(self, data: bytes) -> None:
        """Parse a read that continues the response's head, and may also contain the body."""
        self._raw_head = self._raw_head + data if self._raw_head else data
        if not self._is_nonstandard:
            self._feed_parser(data)
        request = self._request
        limit = request.max_response_head
        if self._is_nonstandard and not self._head_done:
            self._parse_head_leniently()
        elif self._bytes_received > limit and (not self._head_done or self._head_size() > limit):
            self._fail(Fault.MALFORMED, "head_too_large")
        elif self._head_done:
            if request.on_head is not None:
                request.on_head()
            self._finish_if_ended(data, had_head=False)

    def _feed_parser(self, data: bytes) -> None:
        """Pass a read to llhttp, which calls the ``on_...`` methods."""
        self._body_bytes_in_read = 0
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserUpgrade:
            self._is_nonstandard = True
        except httptools.HttpParserError:
            self._is_nonstandard = self._has_extra_data = True

    def _finish_if_ended(self, data: bytes, had_head: bool) -> None:
        """Finish the request if the body is complete, too large or malformed after the read ``data``.

        ``had_head`` means that the head was complete before this read.
        """
        request = self._request
        if self._body_size > request.max_response_body:
            self._finish_response(truncated=True, reuse=False)
        elif self._complete:
            reuse = self._keep_alive and not self._has_extra_data and self._ends_with_message(data, had_head)
            has_full_body = self._length and self._body_size == self._length  # a 304 may have a length but no body
            is_one_small_read = self._bytes_received == len(data) <= _MAX_CACHED_BYTES
            if reuse and is_one_small_read and has_full_body and not self._interim_count:
                self._cached_head = _CachedHead(
                    data[: len(data) - self._body_size], len(data), self._status, tuple(self._headers)
                )
            self._finish_response(truncated=False, reuse=reuse and self._is_flushed())
        elif (
            self._has_extra_data
            or self._bytes_received > 8 * request.max_response_body + request.max_response_head + _SLACK_BYTES
        ):
            self._finish_response(truncated=True, reuse=False)

    def _parse_head_leniently(self) -> None:
        """Try the lenient parser on a rejected head, and finish without reading the body once the head is complete."""
        limit = self._request.max_response_head
        try:
            head = parse_lenient_head(self._raw_head)
        except InvalidHead as exc:
            self._fail(Fault.MALFORMED, exc.code)
            return
        if (self._bytes_received if head is None else head.size) > limit:
            self._fail(Fault.MALFORMED, "head_too_large")
        elif head is not None:
            self._head_done = True
            self._status, self._headers = head.status, list(head.headers)
            if self._request.on_head is not None:
                self._request.on_head()
            self._finish_response(truncated=head.status not in _NO_BODY_STATUSES, reuse=False)

    def eof_received(self) -> None:
        self._handle_disconnect("eof")

    def connection_lost(self, exc: Exception | None) -> None:
        fault = Fault.LOST
        if exc is None:
            detail = "eof"
        elif isinstance(exc, ssl.SSLError):
            fault, detail = tls_code(exc)
            if fault is Fault.REFUSED:
                fault = Fault.LOST  # the connection was already open, so this is not a refusal to connect
        elif isinstance(exc, OSError) and exc.errno is not None:
            detail = errno.errorcode.get(exc.errno, "oserror")
        else:
            detail = "closed"
        self.fault = fault
        self._handle_disconnect(detail, fault)
        self.pools.closed(self)
        self._transport = None
        del self._parser  # break the reference cycle through its callbacks

    def _handle_disconnect(self, detail: str, fault: Fault = Fault.LOST) -> None:
        """Fail or finish the request in flight after the connection closed, and take the connection out of use.

        ``pools.ended`` reports a close between responses, from which the pool learns whether keep-alive is reliable.
        """
        if self.waiter is not None:
            if not self._head_done:
                if not self._bytes_received:
                    self.pools.ended(self)
                self._fail(fault, detail)
                return
            # RFC 9112, 8: a close-delimited body is complete if the connection closes cleanly.
            is_complete = detail == "eof" and self._length is None and not self._chunked
            self._finish_response(truncated=not is_complete, reuse=False)
            return
        if self.broken is None:
            self.broken = detail
            self.pools.ended(self)
        self._mark_broken(detail)

    # -- httptools -------------------------------------------------------------------------------

    def on_message_begin(self) -> None:
        if self._complete:
            self._has_extra_data = True
        else:
            self._response_started = True

    def on_status(self, reason: bytes) -> None:
        """Measure the status line's reason phrase. A NUL byte in it marks the response for the lenient parser."""
        self._reason_size += len(reason)
        if b"\0" in reason:
            self._is_nonstandard = True

    def on_header(self, name: bytes, value: bytes) -> None:
        """Store a parsed header. An invalid or ambiguous body length marks the response for the lenient parser."""
        if self._head_done:  # ignore trailers and any second message
            return
        name = name.lower()
        if name == b"content-length":
            value = value.rstrip(b" \t")
            if self._length is not None or self._chunked or not value.isdigit() or len(value) > 18:
                self._is_nonstandard = True
            else:
                self._length = int(value)
        elif name == b"transfer-encoding":
            # RFC 9112, 6.1: anything but a single chunked coding makes the length ambiguous.
            if self._length is not None or self._chunked or value.strip(b" \t").lower() != b"chunked":
                self._is_nonstandard = True
            self._chunked = True
        self._headers.append((name, value))

    def on_headers_complete(self) -> None:
        """Accept the final response's status and headers, and decide whether the connection can be reused.

        Interim (1xx) responses are skipped. A response that breaks HTTP/1.x rules is marked for the lenient parser.
        """
        if self._head_done:
            return
        parser = self._parser
        status = parser.get_status_code()
        version = parser.get_http_version()
        if status < 200:
            self._interim_count += 1
            framed = self._chunked or self._length  # RFC 9112, 6.1 and 6.2: neither may be sent with 1xx
            if framed or status < 100 or status == 101 or self._interim_count > MAX_INTERIM:
                self._is_nonstandard = True
        elif status > 599 or (self._chunked and (version == "1.0" or status == 204)):
            self._is_nonstandard = True
        self._is_nonstandard |= version not in ("1.1", "1.0")
        if self._is_nonstandard or status < 200:
            return
        self._status = status
        self._head_done = True
        self._keep_alive = (
            version == "1.1"
            and not self._request.fresh
            and not (status == 204 and self._length)  # a 204 that declares a body has ambiguous framing
            and parser.should_keep_alive()
        )

    def on_body(self, piece: bytes) -> None:
        self._body_bytes_in_read += len(piece)
        if self._complete or self._body_size > self._request.max_response_body:
            return
        self._body.append(piece)
        self._body_size += len(piece)

    def on_message_complete(self) -> None:
        if self._head_done:
            self._complete = True
        else:  # an interim response has ended
            self._response_started = False
            self._headers = []
            self._length = None

    # -- framing ---------------------------------------------------------------------------------

    def _head_size(self) -> int:
        """Estimate the size in bytes of the response's status line and headers."""
        return sum(len(name) + len(value) + 4 for name, value in self._headers) + self._reason_size + 17

    def _ends_with_message(self, data: bytes, had_head: bool) -> bool:
        """Return whether the last read, ``data``, ends exactly where the response does.

        ``had_head`` means that the headers were complete before this read. The parser (llhttp) reports most surplus
        bytes but silently skips blank lines. A false negative only prevents the connection's reuse.
        """
        if self._chunked:
            return data.endswith(b"\r\n\r\n") and not data.endswith(b"\r\n\r\n\r\n")
        length = 0 if self._status in _NO_BODY_STATUSES else (self._length or 0)
        if had_head:
            return self._body_bytes_in_read == len(data)
        return data.find(b"\r\n\r\n") + 4 + length == len(data)
