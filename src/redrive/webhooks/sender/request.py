"""Requests, endpoints and timeouts for the sender.

These objects are validated and encoded on construction, so that :meth:`Sender.send` never has to reject input.
"""

import ipaddress
import re
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import Literal, Protocol

from redrive.errors import InvalidInput

IPAddress = ipaddress.IPv4Address | ipaddress.IPv6Address

Guard = Callable[[IPAddress], str | None]
"""SSRF check for one address. Returns None to allow it or a reason code to block it, and never raises.

It is part of an :class:`HttpEndpoint`'s identity, so it must be hashable and compare equal for the same policy. A new
lambda per request would prevent connection reuse.
"""

RESERVED_HEADERS = frozenset(
    (
        b"host",
        b"content-length",
        b"transfer-encoding",
        b"connection",
        b"keep-alive",
        b"proxy-connection",
        b"proxy-authorization",
        b"accept-encoding",
        b"te",
        b"trailer",
        b"upgrade",
        b"expect",
    )
)
"""Lower-case names of the framing and connection headers, which callers cannot set."""

USER_AGENT = b"redrive"

_TOKEN = re.compile(rb"[!#$%&'*+\-.^_`|~0-9A-Za-z]+")  # RFC 9110, 5.6.2
_TARGET = re.compile(rb"/[\x21\x22\x24-\x7e]*")  # origin form: visible ASCII, no fragment
_HOST = re.compile(r"[A-Za-z0-9_:](?:[A-Za-z0-9._:\-]*)")
_NOT_WORDS = re.compile(r"[^a-z0-9]")
_CONTROLS = bytes(code for code in (*range(32), 127) if code != 9)  # RFC 9110, 5.5: none but HTAB


@dataclass(frozen=True, slots=True)
class Timeouts:
    """Webhook request timeouts, in seconds. They never fire early, and at most about 0.05 s late.

    Attributes:
        dns: Resolving the host name.
        connect: Connecting, across all addresses tried and including a proxy's response to CONNECT.
        tls: The TLS handshake.
        first_byte: From writing the request to the first byte of the response.
        total: The whole request, including waiting for a pooled connection.

    Raises:
        InvalidInput: A timeout is not positive or exceeds 86,400 seconds.
    """

    dns: float = 5.0
    connect: float = 5.0
    tls: float = 5.0
    first_byte: float = 15.0
    total: float = 30.0

    def __post_init__(self) -> None:
        for name in ("dns", "connect", "tls", "first_byte", "total"):
            value = getattr(self, name)
            if not 0 < value <= 86_400:  # also rejects NaN
                raise InvalidInput(f"timeout {name!r} must be more than 0 and at most 86400 s", param=name)

    def _for_job(self, timeout_s: float) -> Timeouts:
        """Return the timeouts of a job, which may use all of its time before it starts to respond."""
        return replace(self, first_byte=timeout_s, total=timeout_s)


@dataclass(frozen=True, slots=True)
class Proxy:
    """An HTTP CONNECT proxy, reached without TLS. As operator configuration, it is exempt from SSRF protection."""

    host: str
    port: int
    authorization: bytes | None = field(default=None, repr=False)
    """The value of ``Proxy-Authorization``."""
    by_name: bool = False
    """Whether CONNECT carries the host's name instead of its checked address."""
    public_only: bool = False
    """Whether private addresses are reached directly."""

    def __str__(self) -> str:
        return authority(self.host, self.port)

    def __post_init__(self) -> None:
        _check_host(self.host, "proxy.host")
        _check_port(self.port, "proxy.port")
        if self.authorization is not None and set(self.authorization) & set(_CONTROLS):
            raise InvalidInput("proxy authorization contains a control character", param="proxy.authorization")


@dataclass(frozen=True, slots=True)
class Tls:
    """Paths of TLS files, which are reloaded when they change.

    ``ca_file`` replaces the system's CA certificates. The peer's host name and certificate chain are always verified.
    """

    ca_file: str | None = None
    client_cert_file: str | None = None
    client_key_file: str | None = None


class ExcludedHosts(Protocol):
    """Hosts that a connection must not reach under any name. Must be hashable, like a :data:`Guard`."""

    @property
    def names(self) -> Iterable[str]:
        """The names or IP literals, which are resolved for each connection to which the exclusion applies."""

    def applies_to(self, address: IPAddress) -> bool:
        """Return whether an address must be compared with those of the hosts."""

    def matches(self, address: IPAddress, resolved: Iterable[str]) -> bool:
        """Return whether an address reaches the host that has the ``resolved`` addresses."""


@dataclass(frozen=True, slots=True, eq=False)
class HttpEndpoint:
    """A server and the settings used to connect to it. Only equal endpoints share connections.

    ``host`` is an ASCII (IDNA) name or an IP literal without brackets. With ``local_names``, lookups use ``/etc/hosts``
    and search domains. Otherwise a name that contains a dot is treated as fully qualified.
    """

    scheme: Literal["http", "https"]
    host: str
    port: int
    guard: Guard
    tls: Tls = Tls()
    proxy: Proxy | None = None
    local_names: bool = False
    excluded: ExcludedHosts | None = None
    prefix: bytes = field(init=False, repr=False)
    """The part of a request head that is the same for every request."""
    _hash: int = field(init=False, repr=False)

    def __post_init__(self) -> None:
        if self.scheme not in ("http", "https"):
            raise InvalidInput("the scheme must be http or https", param="scheme")
        _check_host(self.host, "host")
        _check_port(self.port, "port")
        name = f"[{self.host}]" if ":" in self.host else self.host
        if self.port != (443 if self.scheme == "https" else 80):
            name = f"{name}:{self.port}"
        object.__setattr__(self, "prefix", b" HTTP/1.1\r\nHost: %b\r\nAccept-Encoding: identity\r\n" % name.encode())
        object.__setattr__(self, "_hash", hash(self._identity()))

    def _identity(self) -> tuple[object, ...]:
        return (self.scheme, self.host, self.port, self.guard, self.tls, self.proxy, self.local_names, self.excluded)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, HttpEndpoint):
            return NotImplemented
        return self is other or (self._hash == other._hash and self._identity() == other._identity())

    def __hash__(self) -> int:
        return self._hash


@dataclass(slots=True, eq=False, repr=False)
class PreparedRequest:
    """An encoded POST request, built by a :class:`RequestTemplate`."""

    wire: bytes
    destination: Hashable
    """The key under which requests in flight are limited. Each destination has its own template."""
    endpoint: HttpEndpoint
    timeouts: Timeouts
    fresh: bool
    max_response_head: int
    max_response_body: int
    on_send: Callable[[], None] | None
    """Called just before writing; must not block. If it raises, nothing is written and the exception propagates."""
    on_head: Callable[[], None] | None
    """Called when the final response head is parsed; must not block or raise."""


class RequestTemplate:
    """A template for POST requests to one target that differ only in some header values and the body.

    Headers are sent unmodified and in order. The template adds Host, Accept-Encoding (``identity``), Content-Length
    and a default User-Agent.

    Args:
        endpoint: The server.
        target: The path and query.
        names: The variable headers, in the order that :meth:`request` takes their values.
        fixed: The constant headers.
        timeouts: The time limits of each request.
        fresh: Use a new connection with ``Connection: close``, so that a stale keep-alive connection cannot cause an
            unknown outcome.
        max_response_head: Size limit in bytes. A larger head is treated as malformed.
        max_response_body: Size limit in bytes. A larger body is truncated and flagged.

    Raises:
        InvalidInput: A header name is invalid or reserved, a value contains a control character, or the target is not
            in origin form.
    """

    def __init__(
        self,
        endpoint: HttpEndpoint,
        target: bytes,
        names: Sequence[bytes],
        fixed: Sequence[tuple[bytes, bytes]],
        timeouts: Timeouts,
        *,
        fresh: bool = False,
        max_response_head: int = 65_536,
        max_response_body: int = 65_536,
    ) -> None:
        """Validate the headers once, and build a ``%`` format string for the whole HTTP request."""
        self.endpoint = endpoint
        self.timeouts = timeouts
        self.fresh = fresh
        self.max_response_head = max_response_head
        self.max_response_body = max_response_body
        if _TARGET.fullmatch(target) is None:
            raise InvalidInput("the request target must be a path of visible ASCII", param="target")
        received_names = {_check_name(name) for name in (*names, *dict(fixed))}
        _check_values(value for _, value in fixed)
        self._fixed_lines = b"".join(b"%b: %b\r\n" % header for header in fixed)
        if "user-agent" not in received_names:
            self._fixed_lines += b"User-Agent: " + USER_AGENT + b"\r\n"
        if fresh:
            self._fixed_lines += b"Connection: close\r\n"
        varying_lines = b"".join([name.replace(b"%", b"%%") + b": %b\r\n" for name in names])
        request_start = b"POST " + target + endpoint.prefix
        self._format = request_start.replace(b"%", b"%%") + varying_lines + b"%bContent-Length: %d\r\n\r\n%b"

    def request(
        self,
        values: Sequence[bytes],
        body: bytes,
        on_send: Callable[[], None] | None = None,
        on_head: Callable[[], None] | None = None,
        extra: Sequence[tuple[bytes, bytes]] = (),
    ) -> PreparedRequest:
        """Build a request. Raises :class:`InvalidInput` if a header value contains a control character.

        ``extra`` lists further headers, already validated, which replace any constant ones of the same name.
        """
        _check_values(values)
        lines = _with_headers(self._fixed_lines, extra) if extra else self._fixed_lines
        wire = self._format % (*values, lines, len(body), body)
        limits = self.max_response_head, self.max_response_body
        return PreparedRequest(wire, self, self.endpoint, self.timeouts, self.fresh, *limits, on_send, on_head)


def _with_headers(lines: bytes, headers: Sequence[tuple[bytes, bytes]]) -> bytes:
    """Add headers to encoded header lines, and drop the lines that a receiver could confuse with them."""
    names = {received_name(name.decode()) for name, _ in headers}
    other_lines = [
        line for line in lines.splitlines(True) if received_name(line.partition(b":")[0].decode()) not in names
    ]
    return b"".join([*other_lines, *(b"%b: %b\r\n" % header for header in headers)])


def received_name(name: str) -> str:
    """Normalize a header name as receivers do. CGI and WSGI treat ``A-B`` and ``A_B`` as the same header."""
    return _NOT_WORDS.sub("-", name.lower())


def _check_name(name: bytes) -> str:
    """Reject an invalid or reserved header name, and return its :func:`received_name`."""
    if _TOKEN.fullmatch(name) is None:
        raise InvalidInput("a header name is not a valid HTTP token", param="headers")
    received = received_name(name.decode())
    if received.encode() in RESERVED_HEADERS:
        raise InvalidInput(f"header {received!r} is reserved for redrive", param="headers")
    return received


def _check_values(values: Iterable[bytes]) -> None:
    joined = b"".join(values)
    if len(joined.translate(None, _CONTROLS)) != len(joined):
        raise InvalidInput("a header value contains a control character", param="headers")


def authority(host: str, port: int) -> str:
    """Return ``host:port``, with an IPv6 address in brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _check_host(host: str, param: str) -> None:
    if len(host) > 253 or _HOST.fullmatch(host) is None:
        raise InvalidInput("the host must be an ASCII name or an IP literal without a zone", param=param)


def _check_port(port: int, param: str) -> None:
    if not 0 < port < 65_536:
        raise InvalidInput("the port must be between 1 and 65535", param=param)
