"""TCP keepalive probes, which reveal an idle connection whose peer or NAT entry has disappeared without closing it."""

import _socket
import contextlib
import socket
import struct
import sys
from typing import Final

PROBE_AFTER_S: Final = 3
"""Seconds of silence before a probe. The retries keep their defaults, so a brief outage fails no request in flight."""
_REPLY_S: Final = 1
_IDLE_OPTION: Final = getattr(socket, "TCP_KEEPIDLE", None) or getattr(socket, "TCP_KEEPALIVE", None)
_TCP_INFO: Final = struct.Struct("3xB52xI")
"""``tcpi_probes`` and ``tcpi_last_ack_recv`` of Linux's ``struct tcp_info``."""


def enable_probes(sock: socket.socket) -> None:
    """Make the kernel probe the connection whenever it is silent."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    if _IDLE_OPTION is not None:
        with contextlib.suppress(OSError):
            sock.setsockopt(socket.IPPROTO_TCP, _IDLE_OPTION, PROBE_AFTER_S)


def has_missed_probe(descriptor: int) -> bool:
    """Return whether the reply to an open socket's probe is overdue. Only Linux reports this."""
    if sys.platform == "linux":
        try:
            sock = _socket.socket(socket.AF_INET, socket.SOCK_STREAM, 0, descriptor)  # cheaper than uvloop's wrapper
            try:
                tcp_info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
            finally:
                sock.detach()
            probes, silent_ms = _TCP_INFO.unpack(tcp_info)
            return bool(probes and silent_ms >= 1000 * (PROBE_AFTER_S + _REPLY_S))
        except OSError, struct.error:
            pass
    return False
