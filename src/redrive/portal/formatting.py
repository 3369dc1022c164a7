"""Template filters for times, durations, HTTP statuses, payloads and subscriptions."""

import json
import re
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime
from http.client import responses
from typing import Any, Final

from markupsafe import Markup, escape

from redrive.domain.text import plural

MAX_SHOWN_CHARS: Final = 100_000
"""Longer payloads are cut off, and shown without formatting."""
_MAX_INDENT: Final = 20
_JSON_TOKEN: Final = re.compile(
    r'(?P<string>"(?:[^"\\]|\\.)*")(?P<key>\s*:)?|(?P<empty>\{\s*\}|\[\s*\])|[{}\[\],]|(?P<literal>[^\s{}\[\],]+)'
)


def time_element(unix_us: int) -> Markup:
    """Return a ``<time>`` element in UTC, which portal.js converts to the visitor's time zone."""
    moment = datetime.fromtimestamp(unix_us // 1_000_000, UTC)
    text = f"{moment:%b} {moment.day}, {moment:%Y, %H:%M:%S} UTC"
    return Markup('<time datetime="{}">{}</time>').format(moment.isoformat(), text)


def duration(microseconds: int) -> str:
    """Return a duration in milliseconds or seconds."""
    return f"{max(1, round(microseconds / 1000))} ms" if microseconds < 999_500 else f"{microseconds / 1e6:.1f} s"


def status_line(code: int) -> str:
    """Return an HTTP status with its reason phrase, such as ``404 Not Found``."""
    return f"{code} {responses.get(code, '')}".strip()


def pretty_json(text: str) -> Markup:
    """Indent and highlight JSON, keeping every number and string exactly as it was sent. Other text is only escaped."""
    if len(text) > MAX_SHOWN_CHARS:
        return escape(text[:MAX_SHOWN_CHARS])
    try:
        json.loads(text)
    except ValueError, RecursionError:
        return escape(text)
    return Markup("".join(_json_fragments(text)))  # noqa: S704 - each fragment is escaped


def _json_fragments(text: str) -> Iterator[str]:
    depth = 0
    for token in _JSON_TOKEN.finditer(text):
        if token["key"]:
            yield f'<span class="json-key">{escape(token["string"])}</span>: '
        elif token["string"] or token["literal"]:
            yield f'<span class="json-{token.lastgroup}">{escape(token[0])}</span>'
        elif token["empty"]:
            yield token[0][0] + token[0][-1]
        else:
            depth += (token[0] in "{[") - (token[0] in "}]")
            line_break = "\n" + "  " * min(depth, _MAX_INDENT)
            yield line_break + token[0] if token[0] in "}]" else token[0] + line_break


def selected_types(event_types: tuple[str, ...]) -> tuple[str, ...]:
    """Return the subscriptions that limit an endpoint, which are empty if it gets all events."""
    return () if event_types == ("*",) else event_types


FILTERS: Final[Mapping[str, Callable[..., Any]]] = {
    "plural": plural,
    "time": time_element,
    "duration": duration,
    "status_line": status_line,
    "pretty_json": pretty_json,
    "selected_types": selected_types,
}
