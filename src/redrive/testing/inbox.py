"""An in-process webhook receiver that records requests and returns configured responses."""

import json
import threading
from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Final

from redrive.webhooks.signing import SignatureInvalid, generate_secret, verify

_OK: Final[tuple[int, Mapping[str, str], bytes]] = (204, {}, b"")


@dataclass(frozen=True, slots=True)
class SandboxRequest:
    """One request that reached the inbox."""

    headers: Mapping[str, str]
    """The request headers, with lower-case names."""
    body: bytes
    signed: bool
    """Whether the signature is valid for the inbox's secret. The timestamp's age is not checked."""

    @property
    def delivery_id(self) -> str:
        """The ``webhook-id``: the same for every attempt of one delivery."""
        return self.headers["webhook-id"]

    def json(self) -> Any:
        """Parse the body as JSON."""
        return json.loads(self.body)


class SandboxReceiver:
    """A webhook receiver for tests. It listens on a free port of 127.0.0.1 until :meth:`close` is called."""

    def __init__(self) -> None:
        self.secret = generate_secret()
        """The secret used to verify signatures; see :attr:`SandboxRequest.signed`."""
        self.requests: list[SandboxRequest] = []
        """The requests received, oldest first."""
        self._responses: deque[tuple[int, Mapping[str, str], bytes]] = deque()
        self._lock = threading.Lock()
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), _handler_class(self))
        self._server.daemon_threads = True
        threading.Thread(target=self._server.serve_forever, args=(0.05,), daemon=True, name="inbox").start()

    @property
    def port(self) -> int:
        """The listening port."""
        return int(self._server.server_address[1])

    @property
    def url(self) -> str:
        """The URL to register as a destination."""
        return f"http://127.0.0.1:{self.port}/"

    def queue_response(
        self, status: int, *, headers: Mapping[str, str] | None = None, body: bytes = b"", times: int = 1
    ) -> None:
        """Queue a response. Responses are used in order, and the inbox returns 204 when none is queued.

        Args:
            status: The HTTP status code.
            headers: Additional response headers.
            body: The response body. Empty by default.
            times: The number of requests that get this response. Defaults to 1.
        """
        self._responses.extend([(status, headers or {}, body)] * times)

    def close(self) -> None:
        """Stop listening."""
        self._server.shutdown()
        self._server.server_close()

    def _record_request(self, headers: Mapping[str, str], body: bytes) -> tuple[int, Mapping[str, str], bytes]:
        try:
            verify(self.secret, headers, body, now=float(headers.get("webhook-timestamp", "nan")))
            signed = True
        except SignatureInvalid, ValueError:
            signed = False
        with self._lock:
            self.requests.append(SandboxRequest(headers, body, signed))
            return self._responses.popleft() if self._responses else _OK


def _handler_class(inbox: SandboxReceiver) -> type[BaseHTTPRequestHandler]:
    class RequestHandler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            headers = {name.lower(): value for name, value in self.headers.items()}
            body = self.rfile.read(int(headers.get("content-length", "0")))
            status, response_headers, response_body = inbox._record_request(headers, body)
            self.send_response(status)
            for name, value in response_headers.items():
                self.send_header(name, value)
            if status != 204:
                self.send_header("Content-Length", str(len(response_body)))
            self.end_headers()
            self.wfile.write(response_body)

        def log_message(self, *args: object) -> None:
            """Keep access logs out of the test output."""

    return RequestHandler
