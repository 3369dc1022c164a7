"""Converts a Celery worker log or the output of ``celery events --dump`` to Celery task events."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import Any, Final

from redrive.domain.units import SECOND
from redrive.tuning.doctor.cells import parse_time
from redrive.tuning.doctor.entry import check_count, check_length

Event = tuple[str, dict[str, Any]]
"""An event's location in the file, and its fields."""

HEAD_CHARS: Final = 1_000_000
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


def parse_events(text: str, notes: list[str]) -> Iterator[Event] | None:
    """Return the task events in ``text``, or None if it has neither format. Caveats are appended to ``notes``."""
    if _DUMP.search(text, 0, HEAD_CHARS):
        return _parse_dump(text, notes)
    if _LOG.search(text, 0, HEAD_CHARS):
        notes.append("a Celery worker log has no task arguments; celery events --dump reveals more loops")
        return _parse_log(text)
    return None


def matching_lines(pattern: re.Pattern[str], text: str) -> Iterator[tuple[str, re.Match[str]]]:
    """Yield each match with its location in the file."""
    line_number, offset = 1, 0
    for match in pattern.finditer(text):
        line_number, offset = line_number + text.count("\n", offset, match.start()), match.start()
        check_length(match.end() - offset, line_number)
        yield f"line {line_number}", match


def _base_event(match: re.Match[str]) -> dict[str, Any]:
    verb = _LOG_VERBS.get(match["verb"], match["verb"])
    return {"type": f"task-{verb}", **{field: match[field] for field in ("timestamp", "name", "uuid")}}


def _parse_dump(text: str, notes: list[str]) -> Iterator[Event]:
    missing_id_count = 0
    for location, match in matching_lines(_DUMP, text):
        if not match["uuid"]:  # Celery prints the ID only if it saw the task arrive.
            missing_id_count += 1
            continue
        event = _base_event(match)
        if match["verb"] in ("sent", "received"):
            call, _, fields = match["rest"].rpartition(" clock=")
            args, _, kwargs = call.partition(" kwargs=")
            event.update(_FIELD.findall(fields), args=args, kwargs=kwargs, hostname=match["prefix"])
        elif match["verb"] != "succeeded":
            event["exception"] = match["rest"].partition(" clock=")[2].partition(", exception=")[2]
        yield location, event
    if missing_id_count:
        notes.append(f"skipped events without a task ID ({missing_id_count:,}); their tasks arrived before the capture")


def _parse_log(text: str) -> Iterator[Event]:
    check_count(sum(1 for _ in _LOG.finditer(text)))
    parents = _infer_parents(text)
    retries = Counter[str]()
    for location, match in matching_lines(_LOG, text):
        event, task_id = _base_event(match), match["uuid"]
        if match["verb"] == "received":
            event["parent_id"] = parents.get(task_id)
        else:
            # Only outcomes are numbered, because a retry can be received before its cause is logged.
            event.update(retries=retries[task_id], exception="" if match["verb"] == "succeeded" else match["rest"])
            retries[task_id] += match["verb"] == "retry"
        yield location, event


def _infer_parents(text: str) -> dict[str, str]:
    """Infer which tasks enqueued themselves with a countdown and then raised. Map each new ID to its predecessor.

    The successor arrives just before the failure, and is then the only pending task of that name. To rule out
    coincidence, this must be true for most failures of that name.
    """
    pending: dict[str, dict[str, int]] = defaultdict(dict)
    links: dict[str, dict[str, str]] = defaultdict(dict)
    failures = Counter[str]()
    for location, match in matching_lines(_LOG, text):
        name, task_id, verb = match.group("name", "uuid", "verb")
        if verb == "received":
            pending[name][task_id] = parse_time(match["timestamp"], location) or 0
        elif verb == "succeeded":
            pending[name].pop(task_id, None)
        elif verb == "raised":
            failures[name] += 1
            at = parse_time(match["timestamp"], location) or 0
            age = at - pending[name].pop(task_id, at)
            if len(pending[name]) == 1:
                ((successor, received_at),) = pending[name].items()
                if at - received_at < min(SECOND, age // 4):
                    links[name][successor] = task_id
    return {
        new_id: old_id
        for name, task_links in links.items()
        if 2 * len(task_links) > failures[name]
        for new_id, old_id in task_links.items()
    }
