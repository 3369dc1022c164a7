"""Connects the API client through an HTTP CONNECT proxy."""

from __future__ import annotations

import socket
from http.client import HTTPConnection, HTTPException
from ipaddress import ip_address

from redrive.webhooks.proxy_setting import ProxyConfig, parse_proxy
from redrive.webhooks.sender.dial import is_direct


class ClientTunnel:
    """The client's proxy. It is always sent the host's name, because the API's URL needs no SSRF protection."""

    def __init__(self, setting: object) -> None:
        self._proxy = ProxyConfig(parse_proxy(setting)).choose(is_internal=True)

    def open(self, host: str, port: int, timeout_s: float) -> socket.socket | None:
        """Return a socket that leads to the host, or None if it is reached directly. Raises :class:`OSError`."""
        try:
            addresses = [ip_address(info[4][0]) for info in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)]
        except (OSError, UnicodeError):  # on some networks, only the proxy can resolve public names
            addresses = []
        proxy = self._proxy
        if proxy is None or any(is_direct(proxy, address) for address in addresses):
            return None
        connection = HTTPConnection(proxy.host, proxy.port, timeout_s)
        headers = {"Proxy-Authorization": proxy.authorization.decode()} if proxy.authorization else {}
        connection.set_tunnel(host, port, headers)
        try:
            connection.connect()
        except (OSError, HTTPException) as exc:
            connection.close()
            reason = exc if isinstance(exc, OSError) else type(exc).__name__
            raise OSError(f"the proxy {proxy} did not open a tunnel: {reason}") from None
        return connection.sock
