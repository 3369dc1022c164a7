"""Diffs of destination settings for the audit log. URL paths, queries and literal header values are masked."""

import json
from dataclasses import fields, is_dataclass
from typing import Any

from redrive.ledger.records import format_iso
from redrive.webhooks.headers import MASK
from redrive.webhooks.secrets import looks_like_ref
from redrive.webhooks.settings import DestinationSettings
from redrive.webhooks.url import parse_url


def differences(old: DestinationSettings, new: DestinationSettings) -> tuple[str, str]:
    """Return the old and new values of the changed settings as two JSON objects."""
    before, after = _diff_fields(old, new)
    return json.dumps(before), json.dumps(after)


def describe_new_destination(new: DestinationSettings) -> str:
    """Return a new destination's origin and non-default settings as JSON."""
    non_defaults = _diff_fields(DestinationSettings(new.url), new)[1]
    return json.dumps({"url": _origin(new.url), **non_defaults})


def _diff_fields(old: Any, new: Any) -> tuple[dict[str, Any], dict[str, Any]]:
    before: dict[str, Any] = {}
    after: dict[str, Any] = {}
    for name in (field.name for field in fields(new)):
        old_value, new_value = getattr(old, name), getattr(new, name)
        if old_value == new_value:
            continue
        if is_dataclass(new_value):
            before[name], after[name] = _diff_fields(old_value, new_value)
        elif name == "url":
            before[name], after[name] = _origin(old_value), _origin(new_value)
            if before[name] == after[name]:
                after[name] += " (another path)"
        elif name == "headers":
            before[name], after[name] = _format_headers(old_value, {}), _format_headers(new_value, dict(old_value))
        else:
            before[name], after[name] = _json_value(name, old_value), _json_value(name, new_value)
    return before, after


def _origin(url: str) -> str:
    return f"{parse_url(url).origin}/..."


def _format_headers(headers: tuple[tuple[str, str], ...], before: dict[str, str]) -> list[str]:
    """Format headers, masking literal values and marking those that changed. Secret references are shown."""
    return [
        f"{name}: {value if looks_like_ref(value) else MASK}"
        + (" (another value)" if not looks_like_ref(value) and before.get(name, value) != value else "")
        for name, value in headers
    ]


def _json_value(name: str, value: Any) -> Any:
    if name == "secrets":
        return [secret.ref + ("" if secret.until is None else f" until {format_iso(secret.until)}") for secret in value]
    if name == "overrides":
        return [f"{status}={outcome}" for status, outcome in value]
    return list(value) if isinstance(value, tuple) else value
