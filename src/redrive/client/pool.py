"""A urllib3 connection pool that is never shared with a forked child."""

import time
from collections.abc import Mapping
from typing import Final
from urllib.parse import urlsplit

from urllib3 import BaseHTTPResponse, HTTPResponse, PoolManager, ProxyManager
from urllib3.connection import HTTPConnection, HTTPSConnection
from urllib3.exceptions import LocationValueError

from redrive.errors import ConfigError
from redrive.process import fork
lazy from redrive.client.proxy import ClientProxy

_MAX_IDLE: Final = 256
_IDLE_S: Final = 2.0
"""Connections that were idle for longer are replaced, because the server may be about to close them."""


class _Connection(HTTPConnection):
    _expires_at = 0.0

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

    def __init__(self, origin: str, timeout_s: float, proxy: ClientProxy | None = None) -> None:
        self._origin = origin
        self._proxy = proxy
        self._timeout_s = timeout_s
        self._managers = self._create_managers()
        """The connections by route: None for the direct one, and the proxy if there is one."""
        self._last_route: tuple[ClientProxy | None, float] = (None, 0.0)
        """The route of the last successful request, and when to stop reusing it."""
        fork.register_after_fork(self, ClientConnectionPool._after_fork)

    def request(self, method: str, path: str, body: bytes | None, headers: Mapping[str, str]) -> BaseHTTPResponse:
        """Send one request and read its response, without retries or redirects."""
        fork.check()
        route, expires_at = self._last_route
        if self._proxy and time.monotonic() >= expires_at:  # saves a DNS lookup per request
            route = self._proxy if self._proxy.applies_to(urlsplit(self._origin).hostname or "") else None
        response = self._managers[route].urlopen(
            method, self._origin + path, body=body, headers=headers, retries=False, redirect=False
        )
        if response.status == 200:
            self._last_route = (route, time.monotonic() + _IDLE_S)
        return response

    def close(self) -> None:
        """Close the idle connections. The pool remains usable."""
        fork.check()
        previous, self._managers = self._managers, self._create_managers()
        for manager in previous.values():
            manager.connection_from_url(self._origin).close()

    def _create_managers(self) -> dict[ClientProxy | None, PoolManager]:
        managers: dict[ClientProxy | None, PoolManager] = {
            None: PoolManager(timeout=self._timeout_s, maxsize=_MAX_IDLE)
        }
        if proxy := self._proxy:
            managers[proxy] = ProxyManager(
                proxy.url, proxy_headers=proxy.headers, timeout=self._timeout_s, maxsize=_MAX_IDLE
            )
        for manager in managers.values():
            try:
                pool = manager.connection_from_url(self._origin)
            except LocationValueError:
                raise ConfigError("the API's URL has an invalid host or port", param="url") from None
            pool.ConnectionCls = _TlsConnection if pool.scheme == "https" else _Connection
        return managers

    def _after_fork(self) -> None:
        fork.keep_inherited(self._managers)  # closing them needs locks that other threads may have held during the fork
        self._managers = self._create_managers()
