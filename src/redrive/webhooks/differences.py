"""Diffs of destination settings for the audit log. URL paths, queries and literal header values are masked."""

from __future__ import annotations

import json
from dataclasses import fields, is_dataclass
from typing import Any

from redrive.ledger.records import iso
from redrive.webhooks.headers import MASK
from redrive.webhooks.secrets import looks_like_ref
from redrive.webhooks.settings import DestinationSettings
from redrive.webhooks.url import parse_url


def differences(old: DestinationSettings, new: DestinationSettings) -> tuple[str, str]:
    """Return the old and new values of the changed settings as two JSON objects."""
    before, after = _compared(old, new)
    return json.dumps(before), json.dumps(after)


def described(new: DestinationSettings) -> str:
    """Return a new destination's origin and non-default settings as JSON."""
    told = _compared(DestinationSettings(new.url), new)[1]
    return json.dumps({"url": _origin(new.url), **told})


def _compared(old: Any, new: Any) -> tuple[dict[str, Any], dict[str, Any]]:
    before: dict[str, Any] = {}
    after: dict[str, Any] = {}
    for name in (each.name for each in fields(new)):
        was, now = getattr(old, name), getattr(new, name)
        if was == now:
            continue
        if is_dataclass(now):
            before[name], after[name] = _compared(was, now)
        elif name == "url":
            before[name], after[name] = _origin(was), _origin(now)
            if before[name] == after[name]:
                after[name] += " (another path)"
        elif name == "headers":
            before[name], after[name] = _headers(was, {}), _headers(now, dict(was))
        else:
            before[name], after[name] = _plain(name, was), _plain(name, now)
    return before, after


def _origin(url: str) -> str:
    return f"{parse_url(url).origin}/..."


def _headers(headers: tuple[tuple[str, str], ...], before: dict[str, str]) -> list[str]:
    """Format headers, masking literal values and marking those that changed. Secret references are shown."""
    return [
        f"{name}: {value if looks_like_ref(value) else MASK}"
        + (" (another value)" if not looks_like_ref(value) and before.get(name, value) != value else "")
        for name, value in headers
    ]


def _plain(name: str, value: Any) -> Any:
    if name == "secrets":
        return [one.ref + ("" if one.until is None else f" until {iso(one.until)}") for one in value]
    if name == "overrides":
        return [f"{status}={outcome}" for status, outcome in value]
    return list(value) if isinstance(value, tuple) else value
