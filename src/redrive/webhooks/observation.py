"""The result of one HTTP exchange: a response, or a failure with the phase in which it occurred.

These types are the only interface between the sender and the outcome table that classifies its results.
"""

import enum
from dataclasses import dataclass


class Phase(enum.StrEnum):
    """The phase in which an HTTP exchange failed, in chronological order."""

    GUARD = "guard"
    """SSRF protection blocked the host or one of its addresses."""
    DNS = "dns"
    CONNECT = "connect"
    PROXY = "proxy"
    TLS = "tls"
    SEND = "send"
    """Writing the request has started, but no part of the final response has been parsed."""
    HEAD = "head"
    """The final response's status line and headers arrived only in part."""


class Fault(enum.StrEnum):
    """The way in which an HTTP exchange failed."""

    REFUSED = "refused"
    """The host is unknown or unreachable, or the connection, TLS handshake or proxy tunnel was refused."""
    TIMEOUT = "timeout"
    LOST = "lost"
    """Reset or closed by the peer."""
    MALFORMED = "malformed"
    """The peer did not send a valid HTTP/1.1 response."""
    FORBIDDEN = "forbidden"
    CERTIFICATE = "certificate"
    """The peer's certificate is invalid, or it requires a client certificate that is missing or rejected."""
    OURS = "ours"
    """A local problem, such as exhausted file descriptors, an unreachable proxy or unusable TLS files."""


NO_SLOT = "pool"
"""``TransportFailure.detail`` for a timeout while waiting for a connection from the pool."""


@dataclass(frozen=True, slots=True)
class TransportFailure:
    """An HTTP exchange that ended before the response headers were complete.

    ``sent`` is False only if writing never started, so the receiver cannot have seen this attempt. ``detail`` is a
    short code such as an errno name or OpenSSL reason, never free text.
    """

    phase: Phase
    fault: Fault
    sent: bool
    detail: str = ""

    @property
    def hint(self) -> str | None:
        """The operator's remedy, if the proxy caused the failure."""
        return proxy_hint(self.detail) if self.phase is Phase.PROXY else None


def proxy_hint(detail: str) -> str:
    """Return the remedy for a failure to open a tunnel, given the failure's ``detail``."""
    if detail == "proxy_407":
        return "the proxy requires valid credentials; check those in its URL, and percent-encode special characters"
    if detail.startswith("proxy_4"):
        return "the proxy must allow this host and port; if it allows only listed host names, set proxy_by_name = true"
    return "check the proxy setting, and that the proxy is running and can reach this host"


@dataclass(frozen=True, slots=True)
class Response:
    """A final response with as much of its body as could be read within the size limit and timeout.

    ``headers`` preserves order and duplicates, with lower-case names. ``truncated`` is True if the body was incomplete,
    malformed, too large, timed out, or skipped because its length was ambiguous. The status still counts.
    """

    status: int
    headers: tuple[tuple[bytes, bytes], ...] = ()
    body: bytes = b""
    truncated: bool = False

    def header(self, name: bytes) -> bytes | None:
        """Return the first value of the header ``name`` (lower-case), or None."""
        for key, value in self.headers:
            if key == name:
                return value
        return None


Observation = Response | TransportFailure
