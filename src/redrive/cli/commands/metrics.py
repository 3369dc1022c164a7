"""``metrics``: what Prometheus reads."""

from __future__ import annotations

import signal
import threading
from typing import Annotated

import typer

from redrive.cli.command import command
from redrive.cli.session import Session
from redrive.errors import InvalidInput

Listen = Annotated[
    str | None,
    typer.Option("--listen", help="Answer Prometheus there, until stopped: 127.0.0.1:9464", metavar="HOST:PORT"),
]


def register(app: typer.Typer) -> None:
    """Add the command to the root."""
    command(app, "metrics")(metrics)


def metrics(session: Session, listen: Listen = None) -> int | None:
    """Print the fleet's metrics in Prometheus' text format, or serve them with --listen.

    One exporter is enough for a fleet: all that it says comes from the ledger. It asks for no password, and names
    destinations and tenants: let only Prometheus reach it.
    """
    app = session.app()
    if listen is None:
        session.out.raw(app.metrics().rstrip("\n"))
        return 0
    from redrive.insight.exporter import PATH, Exporter

    host, port = _address(listen)
    app.ledger  # noqa: B018 - a ledger that cannot be opened is said at once
    try:
        server = Exporter(host, port, app.metrics)
    except OSError as exc:
        raise InvalidInput(f"cannot listen on {listen}: {exc.strerror or exc}", param="listen") from None
    with server:
        before = signal.signal(signal.SIGTERM, lambda *_: threading.Thread(target=server.shutdown).start())
        shown = f"[{host}]" if ":" in host else host
        session.out.note(f"metrics at http://{shown}:{server.server_address[1]}{PATH}; Ctrl-C stops")
        try:
            server.serve_forever()
        finally:
            signal.signal(signal.SIGTERM, before)
    return 0


def _address(text: str) -> tuple[str, int]:
    """``127.0.0.1:9464``, ``[::1]:9464``, or a port alone, which is loopback's."""
    host, _, port = text.rpartition(":")
    if not port.isascii() or not port.isdigit() or int(port) > 65535:
        raise InvalidInput("listen is not HOST:PORT", param="listen", hint="for example 127.0.0.1:9464")
    return host.strip("[]") or "127.0.0.1", int(port)
