"""The HTTP server for liveness and readiness probes. It responds from memory, and uses no database or file."""

import contextlib
import os
import socket
import socketserver
import threading
import time
from collections.abc import Callable, Collection, Iterator
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from typing import Any, Final

from redrive.errors import ConfigError
from redrive.process import fork
from redrive.runtime.probe_reports import REPORT, REPORT_INTERVAL_S, ProbeState
from redrive.worker.loop_watchdog import DEFAULT_BLOCK_LIMIT_S


def _is_live(states: set[ProbeState]) -> bool:
    return ProbeState.HUNG not in states


def _is_ready(states: set[ProbeState]) -> bool:
    """Ignore starting and stopping processes while another is ready, because recycling replaces them routinely."""
    return states - {ProbeState.STARTING, ProbeState.STOPPING} == {ProbeState.READY}


_PROBES: Final = {"/live": _is_live, "/ready": _is_ready}


@contextlib.contextmanager
def serve_probes(address: tuple[str, int], pids: Callable[[], Collection[int]]) -> Iterator[int]:
    """Serve the probes of the processes in ``pids()`` during the block. Yield the pipe for their reports.

    Raises:
        ConfigError: The address cannot be used.
    """
    reader, writer = os.pipe()
    with contextlib.ExitStack() as stack:
        for fd in (reader, writer):
            stack.callback(os.close, fd)
            os.set_blocking(fd, False)
        try:
            server = stack.enter_context(_ProbeServer(address, reader, pids))
        except OSError as exc:
            raise ConfigError(
                f"the probes cannot listen on {address[0]}:{address[1]}: {exc.strerror}",
                param="probe",
                hint="give each worker on a host its own port, such as --probe 127.0.0.1:8791, or use --probe off",
            ) from None
        fork.register_after_fork(server.socket, fork.detach)
        thread = threading.Thread(target=server.serve_forever, args=(REPORT_INTERVAL_S,), name="redrive-probes")
        thread.daemon = True
        thread.start()
        stack.callback(server.shutdown)
        yield writer


class _ProbeServer(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, address: tuple[str, int], reader: int, pids: Callable[[], Collection[int]]) -> None:
        self.address_family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
        self._reader = reader
        self._pids = pids
        self._reports: dict[int, tuple[ProbeState, float]] = {}
        """Each process's last reported state, and when that report expires."""
        super().__init__(address, _ProbeRequest)

    def service_actions(self) -> None:
        """Read new reports. The server's thread calls this after each connection, and regularly when idle."""
        reports = dict(self._reports)
        with contextlib.suppress(BlockingIOError):
            while chunk := os.read(self._reader, REPORT.size * 1024):  # writes of this size are atomic
                for pid, state, expires_at in REPORT.iter_unpack(chunk):
                    reports[pid] = ProbeState(state), expires_at
        importing = ProbeState.STARTING, time.monotonic() + DEFAULT_BLOCK_LIMIT_S
        self._reports = {pid: reports.get(pid, importing) for pid in self._pids()}

    def verify_request(self, request: Any, client_address: Any) -> bool:
        """Accept every connection, after reading the reports with which to respond."""
        self.service_actions()
        return True

    def states(self) -> dict[int, ProbeState]:
        """Return the state of each process, by process ID."""
        now = time.monotonic()
        return {pid: state if now < expiry else ProbeState.HUNG for pid, (state, expiry) in self._reports.items()}


class _ProbeRequest(BaseHTTPRequestHandler):
    server: _ProbeServer
    timeout = 5.0

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):  # the client gave up
            super().handle()

    def do_GET(self) -> None:
        passes = _PROBES.get(self.path.partition("?")[0])
        if passes is None:
            status, text = HTTPStatus.NOT_FOUND, f"use {' or '.join(_PROBES)}\n"
        else:
            states = self.server.states()
            status = HTTPStatus.OK if passes(set(states.values())) else HTTPStatus.SERVICE_UNAVAILABLE
            text = "".join(f"{pid} {state.name.lower()}\n" for pid, state in states.items())
        self.send_response(status)
        self.send_header("Content-Type", "text/plain")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *args: Any, **kwargs: Any) -> None:
        """Keep probe requests out of the worker's log."""
