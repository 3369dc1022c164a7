"""A urllib3 connection pool that is never shared with a forked child."""

from __future__ import annotations

import socket
import time
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final, cast

from urllib3 import BaseHTTPResponse, HTTPConnectionPool, HTTPResponse, connection_from_url
from urllib3.connection import HTTPConnection, HTTPSConnection
from urllib3.exceptions import LocationValueError

from redrive.errors import ConfigError
from redrive.process import fork

if TYPE_CHECKING:
    from redrive.client.tunnel import ClientTunnel

_MAX_IDLE: Final = 256
_IDLE_S: Final = 2.0
"""Connections that were idle for longer are replaced, because the server may be about to close them."""


class _Connection(HTTPConnection):
    _expires_at = 0.0

    def __init__(self, *args: Any, tunnel: ClientTunnel | None, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._proxy_tunnel = tunnel

    def _new_conn(self) -> socket.socket:
        tunnel = self._proxy_tunnel
        return (tunnel and tunnel.open(self.host, self.port, cast("float", self.timeout))) or super()._new_conn()

    def connect(self) -> None:
        """Connect, and make forked children drop their copy of the socket so that they cannot share the connection."""
        super().connect()
        if self.sock is not None:
            fork.register_after_fork(self.sock, fork.detach)

    def getresponse(self) -> HTTPResponse:  # type: ignore[override]
        """Return the response, and restart the idle timer after which this connection is no longer reused."""
        response = super().getresponse()
        self._expires_at = time.monotonic() + _IDLE_S
        return response

    @property
    def is_connected(self) -> bool:
        return time.monotonic() < self._expires_at and super().is_connected


class _TlsConnection(_Connection, HTTPSConnection):
    pass


class ClientConnectionPool:
    """Keep-alive connections to one origin. Thread-safe."""

    def __init__(self, origin: str, timeout_s: float, tunnel: ClientTunnel | None = None) -> None:
        self._origin = origin
        self._tunnel = tunnel
        self._timeout_s = timeout_s
        self._pool = self._create_pool()
        fork.register_after_fork(self, ClientConnectionPool._after_fork)

    def request(self, method: str, path: str, body: bytes | None, headers: Mapping[str, str]) -> BaseHTTPResponse:
        """Send one request and read its response, without retries or redirects."""
        fork.check()
        return self._pool.urlopen(method, path, body, headers, retries=False, redirect=False)

    def close(self) -> None:
        """Close the idle connections. The pool remains usable."""
        fork.check()
        previous, self._pool = self._pool, self._create_pool()
        previous.close()

    def _create_pool(self) -> HTTPConnectionPool:
        try:
            pool = connection_from_url(self._origin, timeout=self._timeout_s, maxsize=_MAX_IDLE)
        except LocationValueError:
            raise ConfigError("the API's URL has an invalid host or port", param="url") from None
        pool.ConnectionCls = _TlsConnection if pool.scheme == "https" else _Connection
        pool.conn_kw["tunnel"] = self._tunnel
        return pool

    def _after_fork(self) -> None:
        fork.keep_inherited(self._pool)  # closing it needs a lock that another thread may have held during the fork
        self._pool = self._create_pool()
