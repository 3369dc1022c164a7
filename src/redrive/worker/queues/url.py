"""Parsing of the ``mechanism`` setting."""

import re
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import parse_qsl, urlencode, urlsplit

from redrive.errors import ConfigError

DATABASE: Final = "database"
"""The default mechanism, which needs no broker."""
_KINDS: Final = {
    **dict.fromkeys(("redis", "rediss", "valkey", "valkeys"), "redis"),
    **dict.fromkeys(("amqp", "amqps"), "rabbitmq"),
    **dict.fromkeys(("http", "https"), "sqs"),
}
_URL_FORMS_HINT: Final = (
    "use database, redis://HOST/0, amqp://USER:PASSWORD@HOST/VHOST or https://sqs.REGION.amazonaws.com/ACCOUNT/QUEUE, "
    "and percent-encode special characters in the password"
)
SINGLE_REDIS_HINT: Final = "use the redis:// or rediss:// URL of one primary, or of a name or proxy that follows it"


def unsupported_redis_topology(url: str) -> str | None:
    """Return the name of the multi-node Redis deployment that a URL describes, or None if it describes one server."""
    scheme, separator, rest = url.lower().partition("://")
    if not separator:
        return None
    for topology in ("Sentinel", "Cluster"):
        if topology.lower() in scheme:
            return f"Redis {topology}"
    hosts = rest.partition("?")[0].rpartition("@")[2]
    has_several_hosts = scheme.startswith(("redis", "valkey")) and re.search("[,;]", hosts)
    return "Redis Cluster or Sentinel" if has_several_hosts else None


@dataclass(frozen=True, slots=True)
class BrokerUrl:
    """The location of a ticket queue."""

    kind: str
    """``redis``, ``rabbitmq`` or ``sqs``. Also the name of the extra that installs the client."""
    address: str = field(repr=False)
    """The URL for the client library, including credentials."""
    queue: str | None
    """The value of the ``queue`` parameter, if the URL has one."""
    where: str
    """The URL for display, without credentials or client options."""

    @classmethod
    def parse(cls, text: str) -> BrokerUrl:
        """Parse a broker URL. Raise :class:`ConfigError`, which never quotes the URL, if it is invalid."""
        if topology := unsupported_redis_topology(text):
            raise _invalid_url_error(f"is a URL for {topology}, which redrive does not support", SINGLE_REDIS_HINT)
        try:
            parts = urlsplit(text)
            is_valid = parts.scheme in _KINDS and parts.hostname and parts.port != 0
        except ValueError:
            is_valid = False
        # An "@" after the host means that an unescaped character split the password.
        if not is_valid or parts.fragment or "@" in parts.path + parts.query:
            raise _invalid_url_error("is not a valid broker URL")
        kind = _KINDS[parts.scheme]
        options = dict(parse_qsl(parts.query, keep_blank_values=True))
        queue = options.pop("queue", None)
        if queue is not None and not re.fullmatch(r"[\w.:-]{1,200}", queue, re.ASCII):
            raise _invalid_url_error(
                "has an invalid queue name", "use 1 to 200 letters, digits and the characters . : _ -"
            )
        if kind == "redis" and not re.fullmatch(r"/?[0-9]*", parts.path):
            raise _invalid_url_error("has a path that is not a Redis database number", "name the list with ?queue=NAME")
        if kind == "sqs" and parts.path.endswith(".fifo"):
            raise _invalid_url_error("names a FIFO queue", "use a standard SQS queue")
        if kind == "sqs" and (parts.query or "@" in parts.netloc or not re.fullmatch(r"(/[\w-]+){2,}", parts.path)):
            raise _invalid_url_error("is not an SQS queue URL")
        address = parts._replace(scheme=parts.scheme.replace("valkey", "redis"), query=urlencode(options))
        if kind == "rabbitmq" and parts.path == "//":  # Celery's spelling of the default virtual host
            address = address._replace(path="/%2F")
        redacted_parts = parts._replace(netloc=parts.netloc.rpartition("@")[2], query=f"queue={queue}" if queue else "")
        return cls(kind, address.geturl(), queue, redacted_parts.geturl())


def check_mechanism(value: object) -> str:
    """Return a valid ``mechanism`` setting unchanged, or raise :class:`ConfigError`."""
    if not isinstance(value, str):
        raise _invalid_url_error("must be a string")
    if value != DATABASE:
        BrokerUrl.parse(value)
    return value


def redacted(mechanism: str) -> str:
    """Return a ``mechanism`` setting without its credentials."""
    return mechanism if mechanism == DATABASE else BrokerUrl.parse(mechanism).where


def _invalid_url_error(problem: str, hint: str = _URL_FORMS_HINT) -> ConfigError:
    return ConfigError(f"mechanism {problem}", param="mechanism", hint=hint)
