"""Runs the console and API, or the portal, in a background thread of the worker process."""

import errno
import socket
import threading
from collections.abc import Sequence
from typing import Final

import uvicorn
from starlette.types import ASGIApp, Receive, Scope, Send

from redrive.errors import ConfigError

_SHUTDOWN_TIMEOUT_S: Final = 3
_BACKLOG: Final = 1024


class AsgiServer:
    """Serves an ASGI application from construction until :meth:`close`.

    If ``port`` is in use, raises :class:`ConfigError` when ``only`` is true and picks a free port otherwise.
    ``trusted_proxies`` lists the networks whose forwarding headers are accepted. None uses Uvicorn's default.
    ``name`` is the setting that has the address.
    """

    def __init__(
        self,
        site: ASGIApp,
        host: str,
        port: int,
        *,
        only: bool,
        trusted_proxies: Sequence[str] | None = None,
        name: str = "console",
    ) -> None:
        self._socket = _bind_socket(host, port, exact_port=only, name=name)
        config = uvicorn.Config(
            site,
            lifespan="off",
            access_log=False,
            log_config=None,
            forwarded_allow_ips=None if trusted_proxies is None else list(trusted_proxies),
            server_header=False,
            timeout_graceful_shutdown=_SHUTDOWN_TIMEOUT_S,
        )
        self._server = uvicorn.Server(config)
        self._thread = threading.Thread(
            target=self._server.run, args=([self._socket],), name=f"redrive-{name}", daemon=True
        )
        self._thread.start()

    @property
    def address(self) -> str:
        """The server's URL, without a trailing slash."""
        host, port = self._socket.getsockname()[:2]
        display_host = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(host, host)  # noqa: S104 - what is shown, not what is bound
        return f"http://{f'[{display_host}]' if ':' in display_host else display_host}:{port}"

    def close(self) -> None:
        """Finish in-flight requests and stop the server."""
        self._server.should_exit = True
        self._thread.join(2 * _SHUTDOWN_TIMEOUT_S)
        self._socket.close()


def under_prefix(site: ASGIApp, prefix: str) -> ASGIApp:
    """Serve ``site`` under a path prefix such as ``/redrive``.

    Requests without the prefix are served too, because some proxies strip it and local clients do not know it.
    """

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        path = scope["path"]
        if path == prefix:
            path += "/"
        elif not path.startswith(f"{prefix}/"):
            path = prefix + path
        await site({**scope, "root_path": prefix, "path": path}, receive, send)

    return serve if prefix else site


def _bind_socket(host: str, port: int, *, exact_port: bool, name: str) -> socket.socket:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    listener = socket.socket(family, socket.SOCK_STREAM)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind((host, port))
        except OSError as exc:
            if exact_port or exc.errno != errno.EADDRINUSE:
                raise
            listener.bind((host, 0))
        listener.listen(_BACKLOG)
    except OSError as exc:
        listener.close()
        raise ConfigError(
            f"the {name} cannot listen on {host}:{port}: {exc.strerror}",
            param=name,
            hint=f"choose another address, such as --{name} 127.0.0.1:8790, or use --{name} off",
        ) from None
    return listener
