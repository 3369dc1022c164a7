"""A minimal, strict HTTP server for the test receiver, which rejects ambiguous requests."""

import asyncio
import http
import socket
import struct
import sys
import time
from collections.abc import Callable, Mapping
from typing import Final

from .script import Answer

MAX_HEAD: Final = 65_536
MAX_BODY: Final = 64 * 1024 * 1024

Receive = Callable[[int, str, Mapping[str, str], bytes, Callable[[Answer], None]], None]
"""Called with the time in Unix microseconds, request target, lower-case headers, body and reply callback."""


class ReceiverConnection(asyncio.Protocol):
    """Serves HTTP/1.1 requests with Content-Length bodies, one at a time. Rejects and reports anything else."""

    def __init__(self, receive: Receive) -> None:
        self._receive = receive
        self._buffer = bytearray()
        self._first_byte_at_us = 0
        self._awaiting_response = False
        self._transport: asyncio.Transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        if not self._buffer:
            self._first_byte_at_us = time.time_ns() // 1000
        self._buffer += data
        self._parse_next_request()

    def _parse_next_request(self) -> None:
        if self._awaiting_response or not self._buffer:
            return None
        head_end = self._buffer.find(b"\r\n\r\n")
        if head_end < 0:
            if len(self._buffer) > MAX_HEAD:
                self._refuse(431)
            return None
        request_line, *fields = self._buffer[:head_end].decode("latin-1").split("\r\n")
        parts = request_line.split(" ")
        headers: dict[str, str] = {}
        for field in fields:
            name, colon, value = field.partition(":")
            # An ambiguous header would make the log unreliable.
            if not colon or name != name.strip() or name.lower() in headers:
                return self._refuse(400)
            headers[name.lower()] = value.strip()
        length = headers.get("content-length", "0")
        if len(parts) != 3 or not (length.isascii() and length.isdecimal()):
            return self._refuse(400)
        if "transfer-encoding" in headers:
            return self._refuse(411)
        if int(length) > MAX_BODY:
            return self._refuse(413)
        body_end = head_end + 4 + int(length)
        if len(self._buffer) < body_end:
            return None
        body = bytes(self._buffer[head_end + 4 : body_end])
        del self._buffer[:body_end]
        self._awaiting_response = True
        return self._receive(self._first_byte_at_us, parts[1], headers, body, self._reply)

    def _reply(self, response: Answer) -> None:
        if self._transport.is_closing():
            return
        if "rst" in response:
            sock = self._transport.get_extra_info("socket")
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            self._transport.abort()
        elif "close" in response:
            self._transport.close()
        elif "hang_s" in response:
            asyncio.get_running_loop().call_later(response["hang_s"], self._transport.close)
        elif response.get("delay_s"):
            asyncio.get_running_loop().call_later(response["delay_s"], self._respond, response)
        else:
            self._respond(response)

    def _respond(self, response: Answer) -> None:
        if self._transport.is_closing():
            return
        self._transport.write(
            _encode_response(response["status"], response.get("headers", {}), response.get("body", ""))
        )
        self._awaiting_response = False
        self._first_byte_at_us = time.time_ns() // 1000
        self._parse_next_request()

    def _refuse(self, status: int) -> None:
        print(f"receiver: a request was refused with {status} and is not in the log", file=sys.stderr, flush=True)
        self._transport.write(_encode_response(status, {"Connection": "close"}, ""))
        self._transport.close()


def _encode_response(status: int, headers: Mapping[str, str], body: str) -> bytes:
    try:
        phrase = http.HTTPStatus(status).phrase
    except ValueError:
        phrase = ""
    data = body.encode()
    lines = [f"HTTP/1.1 {status} {phrase}", *(f"{name}: {value}" for name, value in headers.items())]
    if status not in (204, 304):
        lines.append(f"Content-Length: {len(data)}")
    return "\r\n".join((*lines, "", "")).encode("latin-1") + (b"" if status in (204, 304) else data)
