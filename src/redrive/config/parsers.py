"""The types of the top-level settings. :mod:`redrive.config.settings` declares the settings themselves."""

import re
from collections.abc import Callable, Mapping
from dataclasses import field
from functools import partial
from ipaddress import ip_network
from typing import Any, Final, NamedTuple

from redrive.domain.options import Option, Reader, boolean, integer, integer_in, one_of, optional, string
from redrive.domain.pools import check_pool
from redrive.domain.quantities import parse_size
from redrive.domain.values import check_label, check_slug, duration_us
from redrive.errors import InvalidInput
from redrive.ledger.opening import check_url
from redrive.ledger.tables.retention import RetentionRules
from redrive.ledger.times import read_instant
from redrive.worker.queues.url import check_mechanism, redacted
from redrive.worker.settings import WorkerSettings
lazy from redrive.config import alert_target, limits, log_url, portal
lazy from redrive.webhooks import guard, secrets
lazy from redrive.webhooks.proxy_setting import parse_proxy

MIB: Final = 1024 * 1024
MAX_PROCESSES: Final = 256
AS_SLOTS: Final = "slots"
"""The value of ``threads`` that means one thread per slot."""
OFF: Final = "off"
"""The value of ``console`` that disables the console."""
_PUBLIC_URL: Final = re.compile(
    r"(?P<origin>https?://([\w.-]+|\[[0-9a-f:]+\])(:\d{1,5})?)?(?P<prefix>(/[\w~-][\w.~-]*)*)/?",
    re.ASCII | re.IGNORECASE,
)
_BOOLEAN_WORDS: Final = {
    **dict.fromkeys(("1", "true", "yes", "on"), True),
    **dict.fromkeys(("0", "false", "no", "off"), False),
}


class InvalidSetting(Exception):
    """An invalid setting. Describes the expected value but never the actual one, which may be a misplaced secret."""


def _unchanged(value: Any) -> Any:
    return value


class ValueType(NamedTuple):
    """How the values of a setting are read and displayed.

    Attributes:
        read: Validates and converts a TOML value.
        metavar: Stands for the value in ``--help``. None if only a file can set the value.
        from_text: Converts the text of an option or variable to the TOML value that it stands for.
        display: Converts a value for ``redrive config``.
        cli_type: ``str``, ``bool`` for a flag, or ``list[str]`` for a repeatable option.
        unit: The unit in which a duration is stored.
        is_table: Whether a file can set the value with a table.
    """

    read: Reader
    metavar: str | None
    from_text: Callable[[Any], Any] = _unchanged
    display: Callable[[Any], Any] = _unchanged
    cli_type: Any = str
    unit: str | None = None
    is_table: bool = False


class Setting(NamedTuple):
    """The declaration of a top-level setting. ``worker`` is the :class:`WorkerSettings` attribute that it sets."""

    name: str
    type: ValueType
    option: Option
    worker: str | None

    def parse(self, raw: Any, text: bool) -> Any:
        """Validate a value from a file or, with ``text``, from an option or variable."""
        value = self.option(self.type.from_text(raw) if text else raw, self.name)
        # A setting that maps to a WorkerSettings attribute (self.worker) is also validated by that class.
        return value if self.worker is None else getattr(WorkerSettings(**{self.worker: value}), self.worker)


def setting(
    default: Any,
    value_type: ValueType,
    description: str,
    *,
    default_text: str | None = None,
    worker: str | None = None,
    secret: bool = False,
) -> Any:
    """Declare a field of ``Settings``. A callable ``default`` computes the default.

    ``worker`` names the ``WorkerSettings`` attribute that the field sets. A ``secret`` is omitted from ``repr``.
    """
    displayed_default = None if callable(default) else value_type.display(default)
    option = Option(value_type.read, description, displayed_default, default_text, value_type.unit)
    arguments: dict[str, Any] = {"default_factory" if callable(default) else "default": default}
    metadata = {"type": value_type, "option": option, "worker": worker}
    return field(**arguments, repr=not secret, hash=not value_type.is_table, metadata=metadata)


def _integer_from_text(raw: Any) -> Any:
    return int(raw) if isinstance(raw, str) and raw.isascii() and raw.isdecimal() and len(raw) < 19 else raw


def _boolean_from_text(raw: Any) -> Any:
    return _BOOLEAN_WORDS.get(raw.lower(), raw) if isinstance(raw, str) else raw


def _list_from_text(raw: Any) -> list[Any]:
    if isinstance(raw, str):
        return [item.strip() for item in raw.split(",") if item.strip()]
    return [piece for item in _list(raw) for piece in _list_from_text(item)]


def _ports_from_text(raw: Any) -> list[Any]:
    return [_integer_from_text(item) for item in _list_from_text(raw)]


def _parse_pools(raw: Any, name: str) -> tuple[str, ...]:
    return tuple(check_pool(item, name) for item in _list(raw))


def _selection_from_text(noun: str, raw: Any) -> list[Any]:
    names = _list_from_text(raw)
    if raw and not names:  # an unset shell variable must not select every pool or handler
        raise InvalidSetting(f"at least one {noun} name")
    return names


def _parse_time(raw: Any, name: str) -> str:
    return read_instant(str(raw), name).isoformat()


def _list(raw: Any) -> list[Any]:
    if not isinstance(raw, tuple | list):
        raise InvalidSetting("a list")
    return list(raw)


def _strings(raw: Any, name: str) -> tuple[str, ...]:
    return tuple(string(item, name) for item in _list(raw))


def is_reference(text: str) -> bool:
    """Return whether the text refers to an environment variable or a file."""
    return text.startswith(("env:", "file:"))


def _or_reference(read: Reader) -> Reader:
    """Extend a reader to accept ``env:NAME`` and ``file:PATH``, which it leaves unresolved."""
    return lambda raw, name: str(secrets.parse_ref(raw, name)) if is_reference(str(raw)) else read(raw, name)


def _parse_ledger(raw: Any, name: str) -> str:
    if not string(raw, name).startswith(("http://", "https://")):  # HTTP URLs refer to a remote redrive API
        check_url(raw)
    return str(raw)


def _parse_import_path(raw: Any, name: str) -> str:
    module, _, attribute = string(raw, name).partition(":")
    if not all(part.isidentifier() for part in (*module.split("."), *attribute.split("."))):
        raise InvalidSetting("module:attribute, for example shop.tasks:app")
    return str(raw)


def _parse_payload_size(raw: Any, name: str) -> int:
    if isinstance(raw, str):
        raw = parse_size(raw, name)
    if isinstance(raw, bool) or not isinstance(raw, int) or not 1 <= raw <= 256 * MIB:
        raise InvalidSetting("1 byte to 256 MiB")
    return raw


def _parse_seconds(raw: Any, name: str) -> float:
    if isinstance(raw, bool) or not isinstance(raw, int | float | str):
        raise InvalidSetting("a duration, for example 30, 2.5 or '500ms'")
    return duration_us(raw, name) / 1e6


def _parse_networks(raw: Any, name: str) -> tuple[str, ...]:
    networks = _strings(raw, name)
    guard.AddressPolicy.build(allowed_private=networks)  # raises if a network is invalid
    return networks


def _parse_references(raw: Any, name: str) -> tuple[str, ...]:
    references = _strings(raw, name)
    if not all(map(is_reference, references)):
        hint = "put each key in an environment variable or a file, and list env:NAME or file:/absolute/path"
        raise InvalidInput(f"{name} must list references, not the keys themselves", param=name, hint=hint)
    return tuple(str(secrets.parse_ref(text, name)) for text in references)


def _parse_ports(raw: Any, name: str) -> tuple[int, ...]:
    ports = sorted({integer(item, name) for item in _list(raw)})
    guard.AddressPolicy.build(allowed_ports=ports)  # raises if a port is invalid
    return tuple(ports)


def _parse_fraction(raw: Any, name: str) -> float:
    try:
        return float(raw)
    except TypeError, ValueError:
        raise InvalidSetting("a number from 0 to 1") from None


def _parse_listen_address(raw: Any, name: str) -> tuple[str, int] | None:
    if raw is False or raw == OFF:
        return None
    host, _, port = string(raw, name).rpartition(":")
    if not host or not port.isascii() or not port.isdecimal() or len(port) > 5 or int(port) > 65_535:
        raise InvalidSetting(f"an address and a port, for example 127.0.0.1:8787, or {OFF}")
    return host.strip("[]"), int(port)


def _parse_public_url(raw: Any, name: str) -> str:
    match = _PUBLIC_URL.fullmatch(string(raw, name))
    if match is None:
        raise InvalidSetting("a URL such as https://ops.example.com/redrive, or a path such as /redrive")
    # Browsers send the Origin header in lower case and without a default port.
    origin = (match["origin"] or "").lower()
    return origin.removesuffix(":443" if origin.startswith("https:") else ":80") + match["prefix"]


def check_public_url(url: object) -> str:
    """Normalize the ``public_url`` of an application, or raise :class:`InvalidInput`."""
    try:
        return _parse_public_url(url, "public_url")
    except InvalidSetting as exc:
        raise InvalidInput(f"public_url must be {exc}", param="public_url") from None


def _parse_proxies(raw: Any, name: str) -> tuple[str, ...]:
    try:
        return tuple(str(ip_network(item)) for item in _strings(raw, name))
    except ValueError:
        raise InvalidSetting("a list of IP addresses or networks, for example 10.0.0.5 or 10.0.0.0/24") from None


def table(parse: Callable[[Mapping[str, Any]], Any], summary: str | None = None) -> ValueType:
    """Return the type of a table that ``parse`` reads. ``summary`` is the attribute to display for each named entry."""

    def read(raw: Any, name: str) -> Any:
        if not isinstance(raw, Mapping):
            raise InvalidSetting("a table in a file, for example [limits.all]")
        return parse(raw)

    def display(value: Any) -> str | None:
        if value is None or summary is None:
            return None if value is None else limits.format_table(value)
        return "; ".join(f"{name}: {getattr(entry, summary)}" for name, entry in value.items())

    return ValueType(read, None, display=display, is_table=True)


ADDRESS: Final = ValueType(
    _parse_listen_address, "ADDRESS", display=lambda pair: ":".join(map(str, pair)) if pair else OFF
)
ALERT_TARGET: Final = ValueType(
    lambda raw, name: alert_target.parse_alert_target(raw), "TARGET", display=lambda target: target and str(target)
)
BOOLEAN: Final = ValueType(boolean, "", _boolean_from_text, cli_type=bool)
COUNT: Final = ValueType(integer, "N", _integer_from_text)
DURATION: Final = ValueType(_parse_seconds, "TIME", unit="s")
EGRESS_PROXY: Final = ValueType(lambda raw, name: parse_proxy(raw), "URL", display=lambda proxy: proxy and str(proxy))
HANDLERS: Final = ValueType(_strings, "NAME", partial(_selection_from_text, "handler"), cli_type=list[str])
IMPORT_PATH: Final = ValueType(_parse_import_path, "MODULE:ATTR")
LABEL: Final = ValueType(check_label, "NAME")
LEDGER_URL: Final = ValueType(_or_reference(_parse_ledger), "URL")
LOG_FORMAT: Final = ValueType(one_of(("text", "json")), "FORMAT")
MECHANISM: Final = ValueType(_or_reference(lambda raw, name: check_mechanism(raw)), "URL", display=redacted)
NETWORKS: Final = ValueType(_parse_networks, "CIDR", _list_from_text, cli_type=list[str])
POOLS: Final = ValueType(_parse_pools, "NAME", partial(_selection_from_text, "pool"), cli_type=list[str])
PORTS: Final = ValueType(_parse_ports, "PORT", _ports_from_text, cli_type=list[str])
PROCESSES: Final = COUNT._replace(read=integer_in(1, MAX_PROCESSES))
PROXIES: Final = NETWORKS._replace(read=_parse_proxies)
PORTAL_OPTIONS: Final = ValueType(
    lambda raw, name: portal.parse_portal_options(raw, name),
    None,
    display=lambda options: options and ", ".join(map("=".join, options.items())),
    is_table=True,
)
LOG_URL: Final = ValueType(lambda raw, name: log_url.check_log_url(raw, name), "URL")
PUBLIC_URL: Final = ValueType(_parse_public_url, "URL")
RETENTION: Final = ValueType(
    lambda raw, name: RetentionRules.parse(raw), "RULES", display=lambda rules: rules and str(rules), is_table=True
)
SECRET_REFERENCES: Final = ValueType(_parse_references, "REF", _list_from_text, cli_type=list[str])
SHARE: Final = ValueType(_parse_fraction, "N")
SIZE: Final = ValueType(_parse_payload_size, "SIZE")
SLUG: Final = ValueType(check_slug, "NAME")
MEMORY: Final = ValueType(parse_size, "SIZE")
THREADS: Final = COUNT._replace(read=optional(integer, AS_SLOTS), display=lambda count: count or AS_SLOTS)
TIME: Final = ValueType(_parse_time, "TIME")
VERSION: Final = ValueType(check_label, "VERSION")
