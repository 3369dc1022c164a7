"""``status metrics``: print or serve Prometheus metrics."""

import signal
import threading
from typing import Annotated

import typer

from redrive.cli.command import command
from redrive.cli.session import CliSession
from redrive.errors import InvalidInput
lazy from redrive.health.exporter import PATH, Exporter
lazy from redrive.health.metrics import parse_metrics

Listen = Annotated[
    str | None,
    typer.Option(
        "--listen", help="Serve metrics over HTTP at this address, such as 127.0.0.1:9464", metavar="HOST:PORT"
    ),
]


@command("status metrics")
def metrics(session: CliSession, listen: Listen = None) -> None:
    """Print Prometheus metrics, or serve them with --listen.

    Metrics come from the ledger, so one exporter covers all workers. The endpoint has no authentication and exposes
    destination and tenant names: allow only Prometheus to reach it. With -o json, each metric is printed with its
    samples.

    Example: redrive status metrics --listen 127.0.0.1:9464
    """
    app = session.app()
    if listen is None and not session.out.is_table:
        session.out.records(parse_metrics(app.metrics()))
        return
    if listen is None:
        session.out.raw(app.metrics().rstrip("\n"))
        return
    host, port = _parse_address(listen)
    app.ledger  # noqa: B018 - open it now, to fail before serving
    try:
        server = Exporter(host, port, app.metrics)
    except OSError as exc:
        raise InvalidInput(f"cannot listen on {listen}: {exc.strerror or exc}", param="listen") from None
    with server:
        previous_handler = signal.signal(signal.SIGTERM, lambda *_: threading.Thread(target=server.shutdown).start())
        display_host = f"[{host}]" if ":" in host else host
        session.out.note(f"metrics at http://{display_host}:{server.server_address[1]}{PATH}; Ctrl-C stops")
        try:
            server.serve_forever()
        finally:
            signal.signal(signal.SIGTERM, previous_handler)


def _parse_address(text: str) -> tuple[str, int]:
    """Parse ``127.0.0.1:9464``, ``[::1]:9464`` or a bare port, which binds to loopback."""
    host, _, port = text.rpartition(":")
    if not port.isascii() or not port.isdigit() or int(port) > 65535:
        raise InvalidInput("listen must have the form HOST:PORT", param="listen", hint="for example 127.0.0.1:9464")
    return host.strip("[]") or "127.0.0.1", int(port)
