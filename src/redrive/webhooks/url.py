r"""Strict parsing of destination URLs.

URL parsers disagree about malformed input such as ``http://127.0.0.1\@a.example``, so checking with one parser and
connecting with another is unsafe. This parser rejects anything unusual, and its result is used for the SSRF check, the
connection and the request. Errors never quote the URL, which may contain credentials.
"""

import ipaddress
import re
from dataclasses import dataclass
from functools import lru_cache
from typing import Literal, NoReturn

from redrive.errors import InvalidInput

MAX_URL = 2048
"""Longest URL accepted, in characters."""

DEFAULT_PORTS = {"http": 80, "https": 443}

_URL_PATTERN = re.compile(r"([A-Za-z][A-Za-z0-9+.-]*)://([^/?]*)(/[^?]*)?(\?.*)?", re.DOTALL)
_CONTROL_OR_SPACE = re.compile(r"[\x00-\x20\x7f-\xa0\s\ud800-\udfff]")
_PORT = re.compile(r"[0-9]{1,5}")
# RFC 3986, 3.3 and 3.4: pchar and "/". The query adds "?", and [ ] | because frameworks use them bare.
_PATH = re.compile(r"(?:[A-Za-z0-9\-._~!$&'()*+,;=:@/]|%[0-9A-Fa-f]{2})*")
_QUERY = re.compile(r"(?:[A-Za-z0-9\-._~!$&'()*+,;=:@/?\[\]|]|%[0-9A-Fa-f]{2})*")
# RFC 1123, 2.1, plus underscores, which occur in container host names.
_LABEL = re.compile(r"[a-z0-9_](?:[a-z0-9_-]{0,61}[a-z0-9_])?")
_NUMBER = re.compile(r"[0-9]+|0x[0-9a-f]*")
# IDNA 2003 maps these to an ASCII full stop.
_OTHER_DOTS = re.compile("[\u3002\uff0e\uff61]")


@dataclass(frozen=True, slots=True)
class ParsedUrl:
    """A parsed destination URL.

    Attributes:
        host: Lower-case ASCII name without a trailing dot, or an IP address without brackets.
        target: Path and query for the request line, unmodified.
        is_literal: Whether ``host`` is an IP address.
        host_header: Value of the Host header. Includes the port unless it is the scheme's default.
    """

    scheme: Literal["http", "https"]
    host: str
    port: int
    target: bytes
    is_literal: bool
    host_header: bytes

    @property
    def origin(self) -> str:
        """``scheme://host:port``, without the path and query, which may hold a token."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.scheme}://{host}:{self.port}"


def parse_url(text: str) -> ParsedUrl:
    """Parse an http or https URL, or raise :class:`InvalidInput` (param ``url``) without quoting it.

    Rejects user information, fragments, backslashes, control characters, whitespace, a percent sign or zone in the
    host, an empty host or port, ports outside 1 to 65535, labels over 63 and names over 253 characters, and unescaped
    characters that RFC 3986 does not allow in a path or query.

    A non-ASCII host name must survive a round trip through Python's IDNA 2003 codec, so that all IDNA versions agree on
    it, and must not contain non-ASCII digits. Other names must be given in ``xn--`` form.
    """
    if not isinstance(text, str):
        _refuse(f"a URL must be text, not {type(text).__name__}")
    return _parse_text(text)


@lru_cache(maxsize=16)  # loading a destination validates its URL and then uses it
def _parse_text(text: str) -> ParsedUrl:
    if not text:
        _refuse("the URL is empty")
    if len(text) > MAX_URL:
        _refuse(f"the URL is longer than {MAX_URL} characters")
    if _CONTROL_OR_SPACE.search(text):
        _refuse("the URL contains a control character or white space")
    if "\\" in text:
        _refuse("the URL contains a backslash")
    if "#" in text:
        _refuse("the URL has a fragment", "remove the # and everything after it; fragments are never sent")
    match = _URL_PATTERN.fullmatch(text)
    if match is None:
        _refuse("the URL is not of the form https://host/path")
    scheme = match[1].lower()
    if scheme not in ("http", "https"):
        _refuse("the URL's scheme is not http or https")
    authority, path, query = match[2], match[3] or "/", match[4] or ""
    if "@" in authority:
        _refuse(
            "the URL contains user information (user:password@)", "put credentials in a header that refers to a secret"
        )
    if not _PATH.fullmatch(path):
        _refuse("the URL's path contains a character that must be percent-encoded")
    if not _QUERY.fullmatch(query[1:]):
        _refuse("the URL's query contains a character that must be percent-encoded")
    host, port, is_literal = _parse_authority(authority, DEFAULT_PORTS[scheme])
    host_header = f"[{host}]" if ":" in host else host
    if port != DEFAULT_PORTS[scheme]:
        host_header = f"{host_header}:{port}"
    return ParsedUrl(
        scheme="https" if scheme == "https" else "http",
        host=host,
        port=port,
        target=(path + query).encode("ascii"),
        is_literal=is_literal,
        host_header=host_header.encode("ascii"),
    )


def looks_numeric(host: str) -> bool:
    """Return whether the last label is a number, which makes the host an IPv4 address under the WHATWG URL standard."""
    return _NUMBER.fullmatch(host.rstrip(".").rpartition(".")[2].lower()) is not None


@lru_cache(maxsize=256)  # many destinations are on a few hosting services
def _parse_authority(authority: str, default_port: int) -> tuple[str, int, bool]:
    if authority.startswith("["):
        host, bracket, port_suffix = authority[1:].partition("]")
        if not bracket or (port_suffix and not port_suffix.startswith(":")):
            _refuse("the URL's IPv6 address must end with a bracket, optionally followed by :port")
        return _normalize_ipv6(host), _parse_port(port_suffix[1:] if port_suffix else None, default_port), True
    host, colon, port = authority.partition(":")
    port_number = _parse_port(port if colon else None, default_port)
    name = _normalize_host(host)
    if not name[-1].isdigit():
        return name, port_number, False
    try:
        return str(ipaddress.IPv4Address(name)), port_number, True
    except ValueError:
        return name, port_number, False


def _parse_port(text: str | None, default: int) -> int:
    if text is None:
        return default
    if not _PORT.fullmatch(text):
        _refuse("the URL's port is not a number", "an IPv6 address goes in brackets")
    number = int(text)
    if not 1 <= number <= 65535:
        _refuse("the URL's port is not between 1 and 65535")
    return number


def _normalize_ipv6(text: str) -> str:
    if "%" in text:
        _refuse("the URL's IPv6 address has a zone")
    try:
        address = ipaddress.IPv6Address(text)
    except ValueError:
        address = None
    if address is None:
        # Raise outside the except block, so that the original error, which quotes the input, is not chained.
        _refuse("the URL's host is not an IPv6 address")
    return address.compressed


def _normalize_host(text: str) -> str:
    host = text.removesuffix(".").lower()
    if not host:
        _refuse("the URL has no host")
    if "%" in host:
        _refuse("the URL's host contains a percent sign")
    if not host.isascii():
        host = _encode_idna(host)
    if len(host) > 253:
        _refuse("the URL's host is longer than 253 characters")
    for label in host.split("."):
        if not label:
            _refuse("the URL's host has an empty label")
        if len(label) > 63:
            _refuse("the URL's host has a label longer than 63 characters")
        if not _LABEL.fullmatch(label):
            _refuse("the URL's host may contain only letters, digits, _ and inner hyphens")
    return host


def _encode_idna(host: str) -> str:
    hint = "write the host in its ASCII form (xn--...)"
    if _OTHER_DOTS.search(host) or any(char.isnumeric() and not char.isascii() for char in host):
        _refuse("the URL's host contains a digit or dot that is not ASCII", hint)
    try:
        encoded = host.encode("idna")
        round_trips = encoded.decode("idna") == host
    except UnicodeError:
        round_trips = False
    if not round_trips:
        _refuse("the URL's host has no unambiguous ASCII form", hint)
    return encoded.decode("ascii").lower()


def _refuse(message: str, hint: str | None = None) -> NoReturn:
    raise InvalidInput(message, param="url", hint=hint)
