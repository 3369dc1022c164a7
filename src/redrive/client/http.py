"""HTTP transport: retries idempotent requests, honours Retry-After, and maps error responses to exceptions."""

import copy
import json
import ssl
import time
from collections.abc import Iterator, Mapping, Sequence
from http.client import responses
from typing import Any, Final
from urllib.parse import quote, urlencode, urlsplit

from urllib3 import BaseHTTPResponse
from urllib3.exceptions import HTTPError, ProxyError

from redrive import errors
from redrive.client.pool import ClientConnectionPool
from redrive.domain.actor import Actor, Role, has_limited_scope
from redrive.domain.payload import canonical_json
from redrive.domain.selectors import without_none
from redrive.errors import ConfigError, LedgerUnavailable, RedriveError, TooMuchWaiting
from redrive.process.dry_run import current_dry_run, stop_if_dry_run
from redrive.wire.errors import error_classes
lazy from redrive.client.proxy import ClientProxy
lazy from redrive.webhooks.proxy_setting import proxy_variable

API_PREFIX: Final = "/api/v1"
_TRANSIENT_STATUSES: Final = frozenset({408, 429, 502, 503, 504, *range(520, 525)})
"""Statuses that a proxy returns while the API is restarting or overloaded."""
_PROXY_HINTS: Final[Mapping[int, str]] = {
    401: "configure the proxy to forward the Authorization header without requiring its own credentials",
    403: "check the proxy's access rules",
    407: "check the user name and password in the egress proxy's URL",
    413: "send a smaller request, or raise the proxy's body size limit (client_max_body_size in nginx)",
    429: "send fewer requests, or raise the proxy's rate limit",
}
_ERROR_BY_CODE: Final = {
    error_class.code: error_class for error_class in error_classes() if error_class.__module__ == errors.__name__
}
_ERROR_BY_STATUS: Final[Mapping[int, type[RedriveError]]] = {
    401: errors.Unauthenticated,
    403: errors.Forbidden,
    404: errors.NotFound,
    407: errors.LedgerUnavailable,
    409: errors.Conflict,
    412: errors.Conflict,
    413: errors.PayloadTooLarge,
    429: errors.TooMuchWaiting,
    503: errors.LedgerUnavailable,
}
"""Fallback exceptions for error codes that ``redrive.errors`` does not define."""


class Http:
    """The API client's HTTP transport, which is thread-safe and fork-safe.

    ``timeout_s`` limits each socket operation, and ``patience_s`` limits the total time spent retrying a request.
    """

    def __init__(self, url: str, token: str, timeout_s: float, patience_s: float, proxy: object = None) -> None:
        parts = urlsplit(url)
        if parts.scheme not in ("http", "https") or not parts.hostname:
            raise ConfigError("the API URL must start with http:// or https:// and include a host", param="url")
        token = token.strip()
        if not token.isascii() or not token.isprintable():
            raise ConfigError("the API token contains a non-ASCII or control character", param="token")
        self.where = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"
        """The server's scheme, host and port, without credentials, so that errors can quote it."""
        self._proxy = None
        if proxy is not None:
            self._proxy = ClientProxy(proxy)
        self._pool = ClientConnectionPool(self.where, timeout_s, self._proxy)
        self._base_path = parts.path.rstrip("/") + API_PREFIX
        self._headers = {"authorization": f"Bearer {token}", "content-type": "application/json"}
        self._retry_timeout_s = patience_s
        self._restriction: dict[str, Any] | None = None
        """The role, tenants and event types to which :meth:`acting_as` limits the token's access."""
        self._error_by_code: Mapping[str, type[RedriveError]] = _ERROR_BY_CODE

    def acting_as(self, actor: str | None) -> Http:
        """Return a transport whose requests have only the access that both the token and ``actor`` have."""
        if not isinstance(actor, Actor) or (actor.role is Role.ADMIN and not has_limited_scope(actor)):
            return self
        restricted = copy.copy(self)
        restricted._restriction = {
            "role": actor.role.label,
            "tenants": None if actor.tenants is None else sorted(actor.tenants),
            "event_types": None if actor.event_types is None else sorted(actor.event_types),
            "selected_tenant": actor.selected_tenant,
            "read_only": actor.read_only,
        }
        return restricted

    def raising(self, error_class: type[RedriveError]) -> Http:
        """Return a transport that also raises this exception, which ``redrive.errors`` does not define."""
        extended = copy.copy(self)
        extended._error_by_code = {**self._error_by_code, error_class.code: error_class}
        return extended

    def get(self, path: str, **query: Any) -> Any:
        """Send a GET request and return the decoded body. Query values of None are omitted."""
        query["restrict"] = self._restriction and json.dumps(self._restriction)
        query_string = urlencode([(name, text) for name, value in query.items() for text in _query_values(value)])
        return self._request(
            "GET", quote(path) + (f"?{query_string}" if query_string else ""), None, {}, idempotent=True
        )

    def pages(self, path: str, after: str | None = None, **query: Any) -> Iterator[Any]:
        """Yield every item of a paginated list, optionally starting ``after`` a cursor."""
        while True:
            page = self.get(path, after=after, limit=1000, **query)
            yield from page["items"]
            after = page["next"]
            if after is None:
                return

    def post(self, path: str, body: Mapping[str, Any], *, repeat: bool = False) -> Any:
        """Send a POST request like :meth:`send`, without the fields that are None."""
        return self.send("POST", path, without_none(**body), repeat=repeat)

    def send(
        self,
        method: str,
        path: str,
        body: Mapping[str, Any],
        *,
        repeat: bool = False,
        headers: Mapping[str, str] = frozendict(),
    ) -> Any:
        """Send a JSON request and return the decoded body. ``repeat`` marks it as idempotent and safe to retry."""
        fields = dict(body) if self._restriction is None else {**body, "restrict": self._restriction}
        if (report := current_dry_run()) is None:
            return self._request(method, quote(path), canonical_json(fields), headers, idempotent=repeat)
        # A route without dry runs rejects an unknown field, whereas it would ignore a header and make the change.
        fields["dry_run"] = True
        document = self._request(method, quote(path), canonical_json(fields), headers, idempotent=repeat)
        if "audit_entries" in document:
            report.audit_entries += document["audit_entries"]
            stop_if_dry_run(*document["changes"])
        return document

    def close(self) -> None:
        """Close the idle connections. A later request opens a new one."""
        self._pool.close()

    def _request(
        self, method: str, path: str, body: bytes | None, headers: Mapping[str, str], *, idempotent: bool
    ) -> Any:
        deadline = time.monotonic() + self._retry_timeout_s
        while True:
            try:
                response = self._pool.request(method, self._base_path + path, body, {**self._headers, **headers})
            except HTTPError as exc:
                failure = exc.original_error if isinstance(exc, ProxyError) else exc
                cause = failure.__cause__ or next((arg for arg in failure.args if isinstance(arg, Exception)), failure)
                if not idempotent or isinstance(cause, ssl.SSLCertVerificationError) or time.monotonic() >= deadline:
                    reason = cause.strerror or str(cause) if isinstance(cause, OSError) else type(cause).__name__
                    hint = None if self._proxy else _ignored_proxy_hint()
                    route = f" through the proxy {self._proxy.url}" if self._proxy and failure is not exc else ""
                    raise LedgerUnavailable(f"{self.where} cannot be reached{route}: {reason}", hint=hint) from exc
                time.sleep(min(1.0, max(0.0, deadline - time.monotonic())))
                continue
            status, document, delay = response.status, _parse_body(response), _retry_after(response)
            if status == 200 and document is not None:
                return document
            error = _api_error(status, document, self._error_by_code)
            if isinstance(error, errors.RateLimited):  # the library does not wait for a tenant's quota either
                error.retry_after_s = delay
                raise error
            # Only the API can promise that a rejected request had no effect.
            may_retry = status in (429, 503) if error else idempotent and status in _TRANSIENT_STATUSES
            error = error or _proxy_error(self.where, response)
            if isinstance(error, TooMuchWaiting):
                error.retry_after_s = delay
            elif delay is None and status in _TRANSIENT_STATUSES and document is None:
                delay = 1.0
            if not may_retry or delay is None or time.monotonic() + delay > deadline:
                raise error
            time.sleep(max(delay, 0.1))


def _ignored_proxy_hint() -> str | None:
    name = proxy_variable()
    return name and f"{name} is ignored; to use it, set REDRIVE_PROXY=env:{name}, or pass Client(proxy='env:{name}')"


def _parse_body(response: BaseHTTPResponse) -> Any:
    """Return the parsed body, or None if it is not JSON."""
    try:
        return json.loads(response.data)
    except ValueError, RecursionError:
        return None


def _retry_after(response: BaseHTTPResponse) -> float | None:
    seconds = response.headers.get("retry-after", "")
    return float(seconds) if seconds.isdecimal() else None


def _query_values(value: Any) -> Sequence[str]:
    if value is None:
        return ()
    if isinstance(value, bool):
        return ("true" if value else "false",)
    if isinstance(value, Mapping):
        return (canonical_json(value).decode(),)
    return tuple(map(str, value)) if isinstance(value, list | tuple) else (str(value),)


def _api_error(status: int, document: Any, error_by_code: Mapping[str, type[RedriveError]]) -> RedriveError | None:
    """Rebuild the API's exception. Return None if the body is not in the API's error format."""
    match document:
        case {"error": {"code": str(code), "message": str(message), "type": str()}}:
            details = document["error"]
            fallback = _ERROR_BY_STATUS.get(status, RedriveError if status >= 500 else errors.InvalidInput)
            return error_by_code.get(code, fallback)(message, param=details.get("param"), hint=details.get("hint"))
    return None


def _proxy_error(origin: str, response: BaseHTTPResponse) -> RedriveError:
    """Describe a response from a proxy or another server. The body is omitted because it may echo the token."""
    status = response.status
    name = f"HTTP {status} {responses.get(status, '')}".rstrip()
    message = f"{origin} returned {name}, which is not a redrive API response"
    if status in _PROXY_HINTS:
        return _ERROR_BY_STATUS[status](message, hint=_PROXY_HINTS[status])
    if status >= 500 or status in _TRANSIENT_STATUSES:
        return LedgerUnavailable(
            message, hint="check that the API is running behind the proxy; the request may have taken effect"
        )
    hint = f"check that the URL is the API server's, without {API_PREFIX}"
    if location := response.get_redirect_location():
        hint = f"the redirect to {location.partition('?')[0][:200]!r} was not followed; {hint}"
    return ConfigError(message, param="url", hint=hint)
