"""A loopback webhook receiver that deduplicates by delivery ID and fails on request."""

import contextlib
import enum
import json
import secrets
import threading
import time
from collections import Counter
from collections.abc import Mapping
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Final, NamedTuple

from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.outcomes import DUPLICATE_HEADER
from redrive.webhooks.signing import SignatureInvalid, generate_secret, verify

WORKING: Final = "/working"
BROKEN: Final = "/broken"
"""The path that always responds with 503."""


class Behaviour(enum.StrEnum):
    """The response that an event requests in its payload."""

    ACCEPT = "accept"
    REJECT = "reject"
    DROP = "drop"
    """Apply the event, then close the connection without a response. Later requests get a response."""
    HOLD = "hold"
    """Apply the event, then delay the response until :attr:`RehearsalReceiver.may_respond` is set."""


class Secrets(NamedTuple):
    """Random values that are planted in every exchange and must never be logged."""

    signing_key: str
    authorization_header: str
    url_token: str
    payload: str
    response_body: str


class RehearsalRequest(NamedTuple):
    """A received request. ``key`` comes from the payload, so it identifies the event even if the ID is wrong."""

    key: str
    delivery_id: str
    path: str
    at: float
    """Arrival time on the monotonic clock."""


def address_policy(port: int) -> AddressPolicy:
    """Return an SSRF policy that allows the receiver on ``port``."""
    return AddressPolicy.build(["127.0.0.1/32"], [port], allow_http=True)


class RehearsalReceiver(ThreadingTCPServer):
    """Listens on a free port until :meth:`close` is called. Its records are independent of the ledger."""

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _RehearsalHandler)
        self.port = self.server_address[1]
        self.secrets = Secrets(generate_secret(), *(secrets.token_hex(16) for _ in range(4)))
        self.effects: Counter[str] = Counter()
        """How often each event was applied, by key."""
        self.may_respond = threading.Event()
        self._requests: list[RehearsalRequest] = []
        self._applied: set[str] = set()
        self._lock = threading.Lock()
        threading.Thread(target=self.serve_forever, args=(0.1,), daemon=True, name="rehearsal receiver").start()

    def url(self, path: str) -> str:
        """Return the URL to register for a path."""
        return f"http://127.0.0.1:{self.port}{path}?token={self.secrets.url_token}"

    def requests(self, *keys: str, path: str = WORKING) -> list[RehearsalRequest]:
        """Return the requests for these events, oldest first."""
        with self._lock:
            return [request for request in self._requests if request.key in keys and request.path == path]

    def close(self) -> None:
        """Stop listening."""
        self.may_respond.set()
        self.shutdown()
        self.server_close()

    def receive(self, path: str, headers: Mapping[str, str], body: bytes) -> tuple[int | None, bool]:
        """Process a request. Return its status, or None for no response, and whether it was a duplicate."""
        try:
            verify(self.secrets.signing_key, headers, body, now=time.time())
        except SignatureInvalid:
            return 401, False
        if headers.get("authorization") != self.secrets.authorization_header:
            return 401, False
        event, delivery_id = json.loads(body), headers["webhook-id"]
        key, behaviour = event["key"], Behaviour(event["behaviour"])
        with self._lock:
            self._requests.append(RehearsalRequest(key, delivery_id, path, time.monotonic()))
            if path == BROKEN:
                return 503, False
            if behaviour is Behaviour.REJECT:
                return 422, False
            is_first, is_duplicate = not self.effects[key], delivery_id in self._applied
            if not is_duplicate:
                self._applied.add(delivery_id)
                self.effects[key] += 1
        if behaviour is Behaviour.HOLD:
            self.may_respond.wait()
        return None if behaviour is Behaviour.DROP and is_first else 200, is_duplicate


class _RehearsalHandler(BaseHTTPRequestHandler):
    server: RehearsalReceiver

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):  # the worker was killed
            super().handle()

    def do_POST(self) -> None:
        path, _, token = self.path.partition("?token=")
        if token != self.server.secrets.url_token:
            self.send_error(404)
            return
        headers = {name.lower(): value for name, value in self.headers.items()}
        status, is_duplicate = self.server.receive(path, headers, self.rfile.read(int(headers["content-length"])))
        if status is None:
            return
        body = self.server.secrets.response_body.encode()
        self.send_response(status)
        self.send_header(DUPLICATE_HEADER, json.dumps(is_duplicate))
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *args: object) -> None:
        """Discard the access log."""
