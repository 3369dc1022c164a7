"""Converts a Celery worker log or the output of ``celery events --dump`` to Celery task events."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import Any, Final

from redrive.doctor.cells import instant
from redrive.doctor.entry import check_count
from redrive.domain.units import SECOND

Event = tuple[str, dict[str, Any]]
"""An event's location in the file, and its fields."""

_HEAD: Final = 1_000_000
"""Number of characters searched to detect the format."""
_START: Final = r'(?m)^(?P<prefix>[^\n"{,]{0,200}?)\[(?P<timestamp>\d{4}-\d\d-\d\d[ T][\d:.,+-]{8,24})'
"""A line up to its time. The prefix is a host name, or text added by Docker or journald."""
_LOG: Final = re.compile(
    _START + r": \w+/[^\]\n]+\] Task (?P<name>[^\s\[]+)\[(?P<uuid>[^\s\]]+)\] "
    r"(?P<verb>received|retry|raised|succeeded)(?P<rest>.*)"
)
_DUMP: Final = re.compile(
    _START + r"\] task (?P<verb>sent|received|retried|failed|succeeded): "
    r"(?:(?P<name>[^\s(]+)\((?P<uuid>[^\s)]+)\) args=)?(?P<rest>.*)"
)
_FIELD: Final = re.compile(r", (eta|expires|parent_id|retries)=(?!None\b)([^,]*)")
_LOG_VERBS: Final = {"retry": "retried", "raised": "failed"}


def events(text: str, notes: list[str]) -> Iterator[Event] | None:
    """Return the task events in ``text``, or None if it has neither format. Caveats are appended to ``notes``."""
    if _DUMP.search(text, 0, _HEAD):
        return _dump(text, notes)
    if _LOG.search(text, 0, _HEAD):
        notes.append("a Celery worker log has no task arguments; celery events --dump reveals more loops")
        return _log(text)
    return None


def _lines(pattern: re.Pattern[str], text: str) -> Iterator[tuple[str, re.Match[str]]]:
    line, counted = 1, 0
    for match in pattern.finditer(text):
        line, counted = line + text.count("\n", counted, match.start()), match.start()
        yield f"line {line}", match


def _event(match: re.Match[str]) -> dict[str, Any]:
    verb = _LOG_VERBS.get(match["verb"], match["verb"])
    return {"type": f"task-{verb}", **{field: match[field] for field in ("timestamp", "name", "uuid")}}


def _dump(text: str, notes: list[str]) -> Iterator[Event]:
    anonymous = 0
    for place, match in _lines(_DUMP, text):
        if not match["uuid"]:  # Celery prints the ID only if it saw the task arrive.
            anonymous += 1
            continue
        event = _event(match)
        if match["verb"] in ("sent", "received"):
            call, _, fields = match["rest"].rpartition(" clock=")
            args, _, kwargs = call.partition(" kwargs=")
            event.update(_FIELD.findall(fields), args=args, kwargs=kwargs, hostname=match["prefix"])
        elif match["verb"] != "succeeded":
            event["exception"] = match["rest"].partition(" clock=")[2].partition(", exception=")[2]
        yield place, event
    if anonymous:
        notes.append(f"skipped events without a task ID ({anonymous:,}); their tasks arrived before the capture")


def _log(text: str) -> Iterator[Event]:
    check_count(sum(1 for _ in _LOG.finditer(text)))
    parents = _parents(text)
    retries = Counter[str]()
    for place, match in _lines(_LOG, text):
        event, task = _event(match), match["uuid"]
        if match["verb"] == "received":
            event["parent_id"] = parents.get(task)
        else:
            # Only outcomes are numbered, because a retry can be received before its cause is logged.
            event.update(retries=retries[task], exception="" if match["verb"] == "succeeded" else match["rest"])
            retries[task] += match["verb"] == "retry"
        yield place, event


def _parents(text: str) -> dict[str, str]:
    """Infer which tasks enqueued themselves with a countdown and then raised. Map each new ID to its predecessor.

    The successor arrives just before the failure, and is then the only pending task of that name. To rule out
    coincidence, this must be true for most failures of that name.
    """
    pending: dict[str, dict[str, int]] = defaultdict(dict)
    links: dict[str, dict[str, str]] = defaultdict(dict)
    failures = Counter[str]()
    for place, match in _lines(_LOG, text):
        name, task, verb = match.group("name", "uuid", "verb")
        if verb == "received":
            pending[name][task] = instant(match["timestamp"], place) or 0
        elif verb == "succeeded":
            pending[name].pop(task, None)
        elif verb == "raised":
            failures[name] += 1
            at = instant(match["timestamp"], place) or 0
            age = at - pending[name].pop(task, at)
            if len(pending[name]) == 1:
                ((successor, received_at),) = pending[name].items()
                if at - received_at < min(SECOND, age // 4):
                    links[name][successor] = task
    return {new: old for name, own in links.items() if 2 * len(own) > failures[name] for new, old in own.items()}
