"""The ``log_url`` template, which links an attempt to the application's own logs."""

import re
from datetime import UTC, datetime
from typing import Final
from urllib.parse import quote

from redrive.domain.units import MINUTE, SECOND
from redrive.errors import InvalidInput

_NAMES: Final = ("delivery_id", "attempt", "generation", "handler", "tenant", "start", "end", "start_ms", "end_ms")
_PLACEHOLDER: Final = re.compile(r"\{(\w+)\}")
"""Other braces are literal, because some log viewers keep JSON in their URLs."""
_TEMPLATE: Final = re.compile(r"https?://[\w.:\[\]-]+[/?#].*")
"""The host has no placeholder, so that a tenant's name cannot choose it."""
_MARGIN_US: Final = MINUTE
"""Widens the time range, because clocks differ and a failure is logged after its attempt ends."""


def check_log_url(template: object, name: str = "log_url") -> str:
    """Return a valid template, or raise :class:`InvalidInput`."""
    if not isinstance(template, str) or not template.isprintable() or not _TEMPLATE.fullmatch(template):
        raise InvalidInput(
            f"{name} must be an HTTP or HTTPS URL with a fixed host, a path and no credentials",
            param=name,
            hint="for example https://logs.example.com/search?q={delivery_id}",
        )
    for placeholder in _PLACEHOLDER.findall(template):
        if placeholder not in _NAMES:
            hint = f"the placeholders are {', '.join(_NAMES)}"
            raise InvalidInput(f"{name} has an unknown placeholder, {{{placeholder}}}", param=name, hint=hint)
    return template


def format_log_url(template: str, started_at: int, ended_at: int, **values: object) -> str:
    """Fill in a template with percent-encoded values. Times are in microseconds UTC."""
    for name, at in (("start", started_at - _MARGIN_US), ("end", ended_at + _MARGIN_US)):
        values[name] = f"{datetime.fromtimestamp(at // SECOND, UTC):%Y-%m-%dT%H:%M:%SZ}"
        values[f"{name}_ms"] = at // 1000
    return _PLACEHOLDER.sub(lambda match: quote(str(values[match[1]]), safe=""), template)
