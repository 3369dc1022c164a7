"""Proxy tunnels: sends CONNECT (RFC 9110, 9.3.6) on a raw socket before TLS or HTTP starts."""

import asyncio
import re
import socket
from typing import Final

from redrive.webhooks.observation import Fault, Phase, TransportFailure
from redrive.webhooks.sender.request import IPAddress, authority

MAX_RESPONSE_BYTES: Final = 16_384
_STATUS = re.compile(rb"HTTP/1\.[01] ([1-5][0-9]{2})(?: [^\r\n]*)?")


async def open_tunnel(
    sock: socket.socket, address: IPAddress | str, port: int, authorization: bytes | None
) -> TransportFailure | None:
    """Open a tunnel to an address or host name through the proxy on ``sock``. Return None on success.

    A 407 is a local configuration error; any other non-2xx status is a refusal by the proxy. Raises OSError if the
    connection breaks. The caller must apply a timeout.
    """
    loop = asyncio.get_running_loop()
    target = authority(str(address), port).encode()
    request = b"CONNECT %b HTTP/1.1\r\nHost: %b\r\n" % (target, target)
    if authorization is not None:
        request += b"Proxy-Authorization: %b\r\n" % authorization
    await loop.sock_sendall(sock, request + b"\r\n")
    response = b""
    while True:
        head_end = response.find(b"\r\n\r\n")
        if head_end >= 0:
            match = _STATUS.match(response)
            if match is None:
                return _proxy_failure(Fault.MALFORMED, "not_http_1")
            status = int(match[1])
            if not 100 <= status < 200:
                break
            response = response[head_end + 4 :]  # skip a 1xx response
            continue
        if len(response) > MAX_RESPONSE_BYTES:
            return _proxy_failure(Fault.MALFORMED, "head_too_large")
        data = await loop.sock_recv(sock, 4096)
        if not data:
            return _proxy_failure(Fault.LOST, "eof")
        response += data
    if status == 407:
        return _proxy_failure(Fault.OURS, "proxy_407")
    if not 200 <= status < 300:
        return _proxy_failure(Fault.REFUSED, f"proxy_{status}")
    if len(response) > head_end + 4:
        return _proxy_failure(Fault.MALFORMED, "unsolicited")  # the client must send the first bytes in the tunnel
    return None


def _proxy_failure(fault: Fault, detail: str) -> TransportFailure:
    return TransportFailure(Phase.PROXY, fault, sent=False, detail=detail)
