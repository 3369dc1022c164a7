"""One-line summaries of jobs' arguments, for lists."""

import json
import re
from typing import Any, Final

from redrive.domain.redaction import blank_controls, redact_credentials

PREFIX_BYTES: Final = 2048
"""Number of bytes at the start of a payload from which its summary is built."""
MAX_LENGTH: Final = 120
_MAX_ARGUMENT_LENGTH: Final = 60
_CELERY_CALL: Final = re.compile(
    r'\{"args":\[.*?\],(?:"kwargs":\{.*?\}(?=,"workflow":\{)|"headers":\{.*?\},"kwargs":\{.*?\}(?=,"properties":\{))'
)
"""The start of a Celery message, up to the end of its arguments. A corrected message has sorted keys."""
_UUID_GROUPS: Final = re.compile("(.{8})(.{4})(.{4})(.{4})(.{12})")


def summarize_arguments(prefix: bytes) -> str:
    """Format the start of a JSON payload as ``order=7, to="ada"``, with credentials masked. The result may be empty."""
    text = prefix.decode("utf-8", "ignore")
    if call := _CELERY_CALL.match(text):  # a long workflow can exceed the prefix
        text = call[0] + ',"workflow":{},"headers":{}}'
    try:
        arguments = [_format_argument(name, value) for name, value in split_arguments(json.loads(text))]
    except ValueError, RecursionError:  # the payload is longer than the prefix
        return _shorten(_redact(text) + "…", MAX_LENGTH)
    if len(arguments) > 1:
        arguments = [_shorten(argument, _MAX_ARGUMENT_LENGTH) for argument in arguments]
    return _shorten(", ".join(arguments), MAX_LENGTH)


def split_arguments(payload: Any) -> list[tuple[str | None, Any]]:
    """Return (name, value) pairs. A positional argument has no name."""
    match payload:
        case {"task": str(), "args": list(args), "kwargs": dict(kwargs)}:  # a Django task
            return [*((None, value) for value in args), *kwargs.items()]
        case {"args": list(args), "kwargs": dict(kwargs), "workflow": dict(), "headers": dict()}:  # a Celery task
            return [*((None, value) for value in _untag(args)), *zip(kwargs, _untag([*kwargs.values()]), strict=True)]
        case dict():
            named, positional = dict(payload), []
            if isinstance(named.get("*"), list):  # a typed task's *args
                positional = named.pop("*")
            if isinstance(named.get("**"), list):  # its type tags
                del named["**"]
            return [*((None, value) for value in positional), *named.items()]
    return [] if payload is None else [(None, payload)]


def _untag(value: Any) -> Any:
    """Replace the objects in which Celery wraps UUIDs, decimals and times with their usual text."""
    match value:
        case {"__type__": "uuid", "__value__": {"hex": str(digits)}}:
            return _UUID_GROUPS.sub(r"\1-\2-\3-\4-\5", digits)
        case {"__type__": str(), "__value__": str(text)}:
            return text
        case dict():
            return {name: _untag(item) for name, item in value.items()}
        case list():
            return [_untag(item) for item in value]
    return value


def _format_argument(name: str | None, value: Any) -> str:
    label = "" if name is None else f"{name}="
    if (masked := _redact(f"{label}0")).endswith("***"):  # covers a list or an object as a whole
        return masked
    return _redact(label + json.dumps(value, ensure_ascii=False))


def _redact(text: str) -> str:
    return redact_credentials(blank_controls(text))


def _shorten(text: str, length: int) -> str:
    return text if len(text) <= length else text[: length - 1] + "…"
