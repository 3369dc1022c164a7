"""Prometheus scrape handling, and a small metrics server for deployments without the console."""

import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Final
lazy import socket

from redrive.errors import RedriveError
from redrive.health.metrics import CONTENT_TYPE

PATH: Final = "/metrics"
_TIMEOUT_S: Final = 10.0
"""Seconds allowed for a client to send its request, and for a scrape to wait for the previous one."""
_MAX_SCRAPES: Final = 8
"""Maximum number of running and queued scrapes."""


class ScrapeQueue:
    """Serializes calls to ``render`` behind a short queue.

    Responds with 503 and an explanation if the queue is full or the ledger is slow or unavailable.
    """

    def __init__(self, render: Callable[[], str]) -> None:
        self._render = render
        self._lock = threading.Lock()
        """Lets one metrics request render at a time."""
        self._slots = threading.BoundedSemaphore(_MAX_SCRAPES)
        """Limits the number of requests that are rendering or waiting to."""

    def answer(self) -> tuple[int, str]:
        """Run one scrape and return its HTTP status and body."""
        if not self._slots.acquire(blocking=False):
            return 503, "too many metrics requests are queued; scrape less often\n"
        try:
            if not self._lock.acquire(timeout=_TIMEOUT_S):
                return 503, "timed out waiting for an earlier metrics request; the ledger is responding slowly\n"
            try:
                return 200, self._render()
            except RedriveError as exc:
                return 503, f"{exc}\n"
            finally:
                self._lock.release()
        finally:
            self._slots.release()


class Exporter(ThreadingHTTPServer):
    """An HTTP server that serves the output of ``render`` at ``GET /metrics``. See :class:`ScrapeQueue`."""

    daemon_threads = True

    def __init__(self, host: str, port: int, render: Callable[[], str]) -> None:
        if ":" in host:
            self.address_family = socket.AF_INET6
        self.scrapes = ScrapeQueue(render)
        super().__init__((host, port), _MetricsHandler)


class _MetricsHandler(BaseHTTPRequestHandler):
    server: Exporter
    timeout = _TIMEOUT_S

    def do_GET(self) -> None:
        if self.path.partition("?")[0] != PATH:
            self._respond(404, f"metrics are at {PATH}\n")
            return
        self._respond(*self.server.scrapes.answer())

    def do_HEAD(self) -> None:
        self.do_GET()

    def _respond(self, status: int, text: str) -> None:
        body = text.encode()
        self.send_response(status)
        self.send_header("Content-Type", CONTENT_TYPE)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - as the standard library calls it
        """Suppress the access log, which would gain a line on every scrape."""
