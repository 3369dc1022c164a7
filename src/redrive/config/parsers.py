"""Parsers that validate each setting from a string or TOML value. See :mod:`redrive.config.settings`."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from ipaddress import ip_network
from typing import Any, Final

from redrive.bridge.settings import parse_queues
from redrive.cleanup.options import parse_policies
from redrive.config.limits import parse_breaker, parse_limits
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.values import check_label, check_slug, duration_us
from redrive.ledger.opening import check_url
from redrive.ledger.tables.retention import RetentionRules
from redrive.queues.url import check_mechanism
from redrive.scheduling.definition import parse_schedules
from redrive.webhooks.guard import AddressPolicy
from redrive.worker.settings import WorkerSettings

MIB: Final = 1024 * 1024
MAX_PROCESSES: Final = 256
AS_SLOTS: Final = "slots"
"""The value of ``threads`` that means one thread per slot."""
OFF: Final = "off"
"""The value of ``console`` that disables the console."""
_UNITS: Final = {"": 1, "B": 1, "KIB": 1024, "MIB": MIB, "KB": 1000, "MB": 1_000_000}
_PUBLIC_URL: Final = re.compile(
    r"(?P<origin>https?://([\w.-]+|\[[0-9a-f:]+\])(:\d{1,5})?)?(?P<prefix>(/[\w~-][\w.~-]*)*)/?",
    re.ASCII | re.IGNORECASE,
)
_WORDS: Final = {
    **dict.fromkeys(("1", "true", "yes", "on"), True),
    **dict.fromkeys(("0", "false", "no", "off"), False),
}


class Expected(Exception):
    """An invalid setting. Describes the expected value but never the actual one, which may be a misplaced secret."""


def _text(raw: Any) -> str:
    if not isinstance(raw, str):
        raise Expected("text")
    return raw


def _ledger(raw: Any, text: bool) -> str:
    if not _text(raw).startswith(("http://", "https://")):  # HTTP URLs refer to a remote redrive API
        check_url(raw)
    return str(raw)


def _app(raw: Any, text: bool) -> str:
    module, _, attribute = _text(raw).partition(":")
    if not all(part.isidentifier() for part in (*module.split("."), *attribute.split("."))):
        raise Expected("module:attribute, for example shop.tasks:app")
    return str(raw)


def _integer(raw: Any, text: bool) -> int:
    if text and isinstance(raw, str) and raw.isascii() and raw.isdecimal() and len(raw) < 19:
        return int(raw)
    if isinstance(raw, bool) or not isinstance(raw, int):
        raise Expected("a whole number")
    return raw


def _boolean(raw: Any, text: bool) -> bool:
    if text and isinstance(raw, str):
        raw = _WORDS.get(raw.lower(), raw)
    if not isinstance(raw, bool):
        raise Expected("true or false")
    return raw


def _size(raw: Any, text: bool) -> int:
    if isinstance(raw, str):
        digits = raw.rstrip("BKMiIbkm ")
        unit = raw[len(digits) :].strip().upper()
        if not digits.isascii() or not digits.isdecimal() or len(digits) > 12 or unit not in _UNITS:
            raise Expected("a size in bytes, for example 65536, 256KiB or 1MiB")
        raw = int(digits) * _UNITS[unit]
    if isinstance(raw, bool) or not isinstance(raw, int) or not 1 <= raw <= 256 * MIB:
        raise Expected("1 byte to 256 MiB")
    return raw


def _processes(raw: Any, text: bool) -> int:
    number = _integer(raw, text)
    if not 1 <= number <= MAX_PROCESSES:
        raise Expected(f"1 to {MAX_PROCESSES}")
    return number


def _count(attribute: str) -> Callable[[Any, bool], int]:
    def read(raw: Any, text: bool) -> int:
        number = _integer(raw, text)
        counts: dict[str, Any] = {attribute: number}
        WorkerSettings(**counts)
        return number

    return read


def _threads(raw: Any, text: bool) -> int | None:
    if raw == AS_SLOTS:
        return None
    try:
        return _count("threads")(raw, text)
    except Expected:
        raise Expected(f"a whole number, or {AS_SLOTS}") from None


def _seconds(attribute: str) -> Callable[[Any, bool], float]:
    def read(raw: Any, text: bool) -> float:
        if isinstance(raw, bool) or not isinstance(raw, int | float | str):
            raise Expected("a duration, for example 30, 2.5 or '500ms'")
        seconds = duration_us(raw, attribute.removesuffix("_s")) / 1e6
        WorkerSettings(**{attribute: seconds})  # type: ignore[arg-type]
        return seconds

    return read


def _many(raw: Any, text: bool) -> list[Any]:
    if text and isinstance(raw, str):
        return [item.strip() for item in raw.split(",") if item.strip()]
    if isinstance(raw, tuple | list):
        return [piece for item in raw for piece in (_many(item, True) if text else [item])]
    raise Expected("a list")


def _networks(raw: Any, text: bool) -> tuple[str, ...]:
    items = [_text(item) for item in _many(raw, text)]
    AddressPolicy.build(allowed_private=items)
    return tuple(items)


def _handler_patterns(raw: Any, text: bool) -> tuple[str, ...]:
    patterns = [_text(item) for item in _many(raw, text)]
    if raw and not patterns:  # an unset shell variable must not select every handler
        raise Expected("at least one handler name")
    return WorkerSettings(handlers=patterns).handlers


def _ports(raw: Any, text: bool) -> tuple[int, ...]:
    items = sorted({_integer(item, text) for item in _many(raw, text)})
    AddressPolicy.build(allowed_ports=items)
    return tuple(items)


def _share(raw: Any, text: bool) -> float:
    try:
        number = float(raw)
    except (TypeError, ValueError):
        raise Expected("a number from 0 to 1") from None
    WorkerSettings(retry_share=number)
    return number


def _place(raw: Any, text: bool) -> tuple[str, int] | None:
    if raw is False or raw == OFF:
        return None
    host, _, port = _text(raw).rpartition(":")
    if not host or not port.isascii() or not port.isdecimal() or len(port) > 5 or int(port) > 65_535:
        raise Expected(f"an address and a port, for example 127.0.0.1:8787, or {OFF}")
    return host.strip("[]"), int(port)


def _public_url(raw: Any, text: bool) -> str:
    match = _PUBLIC_URL.fullmatch(_text(raw))
    if match is None:
        raise Expected("a URL such as https://ops.example.com/redrive, or a path such as /redrive")
    # Browsers send the Origin header in lower case and without a default port.
    origin = (match["origin"] or "").lower()
    return origin.removesuffix(":443" if origin.startswith("https:") else ":80") + match["prefix"]


def _proxies(raw: Any, text: bool) -> tuple[str, ...]:
    try:
        return tuple(str(ip_network(_text(item))) for item in _many(raw, text))
    except ValueError:
        raise Expected("a list of IP addresses or networks, for example 10.0.0.5 or 10.0.0.0/24") from None


def _log_format(raw: Any, text: bool) -> str:
    if raw not in ("text", "json"):
        raise Expected("text or json")
    return str(raw)


def _table(parse: Callable[[Mapping[str, Any]], Any]) -> Callable[[Any, bool], Any]:
    def read(raw: Any, text: bool) -> Any:
        if not isinstance(raw, Mapping):
            raise Expected("a table in a file, for example [limits.all]")
        return parse(raw)

    return read


READERS: Final[Mapping[str, Callable[[Any, bool], Any]]] = {
    "ledger": _ledger,
    "environment": lambda raw, text: check_slug(raw, "environment"),
    "app": _app,
    "app_version": lambda raw, text: check_label(raw, "app_version"),
    "mechanism": lambda raw, text: check_mechanism(raw),
    "slots": _count("slots"),
    "lease": _seconds("lease_s"),
    "reap": _seconds("reap_s"),
    "poll": _seconds("poll_s"),
    "drain": _seconds("drain_s"),
    "threads": _threads,
    "solo_children": _count("solo_children"),
    "processes": _processes,
    "max_payload": _size,
    "allowed_private": _networks,
    "allowed_ports": _ports,
    "allow_http": _boolean,
    "retention": lambda raw, text: RetentionRules.parse(raw),
    "retry_share": _share,
    "limits": _table(parse_limits),
    "breaker": _table(parse_breaker),
    "schedules": _table(parse_schedules),
    "recovery": _table(RecoveryRules.parse),
    "cleanup": _table(parse_policies),
    "queues": _table(parse_queues),
    "tenant": lambda raw, text: check_label(raw, "tenant"),
    "actor": lambda raw, text: check_label(raw, "actor"),
    "check_schemas": _boolean,
    "console": _place,
    "public_url": _public_url,
    "trusted_proxies": _proxies,
    "sign_in_link": _boolean,
    "handler": _handler_patterns,
    "exclude_handler": _handler_patterns,
    "log_format": _log_format,
}
