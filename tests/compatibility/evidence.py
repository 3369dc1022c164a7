"""All that a ledger says of its work, as any release reads it: ``python -m tests.compatibility.evidence URL``."""

import json
import re
import sys
from collections.abc import Iterator
from typing import Any

from redrive import Redrive
from redrive.errors import Conflict

_JOB_SUCCESS = re.compile(
    r"the ledger\.destinations\.(jobs|pages)\[4\]\."
    r"(acknowledge was '2xx', and is '204'|overrides was \[\['2xx', 'delivered'\]\], and is \[\])"
)
"""Earlier releases let any 2xx status complete an internal destination's job."""
PROSE_FIELDS = {"message", "hint", "text", "explanation", "detail", "summary", "description", "toml"}
"""Sentences, which may be reworded."""
SOMETIMES_PROSE = {"did", "what", "whose", "why", "value", "notes", "problem", "remedy", "cause", "changes", "warning"}
"""These fields hold either a code, which is compared, or a phrase, which is not."""


def read(app: Redrive) -> dict[str, Any]:
    """Each delivery with its payload and timeline; dead letters, destinations, schemas, limits and pauses."""
    operations = app.operations
    snapshot: dict[str, Any] = {
        view.id: {
            **view.as_dict(),
            "payload": payload(app, view.id),
            "attempts": [attempt.as_dict() for attempt in operations.attempts(view.id)],
            "timeline": [entry.as_dict() for entry in operations.timeline(view.id)],
        }
        for view in operations.search(limit=100).items
    }
    dead_letters = _method(operations, "dead_letters", "dead")(limit=100).items
    snapshot["dead"] = [dead_letter.as_dict() for dead_letter in dead_letters]
    snapshot["dead counts"] = [count.as_dict() for count in _method(operations, "dead_letter_counts", "dead_counts")()]
    snapshot["destinations"] = {
        destination.name: [
            destination.destination_id,
            destination.tenant,
            destination.enabled,
            destination.disabled_at,
            dict(_method(destination.settings, "redacted", "public")()),
        ]
        for destination in app.destinations.list()
    }
    snapshot["schemas"] = app.destinations.schemas()
    if hasattr(app.destinations, "version_schemas"):
        snapshot["version schemas"] = sorted(app.destinations.version_schemas().items())
    if hasattr(app, "limits"):
        snapshot["limits"] = [
            [limit.kind, limit.name, limit.rate, limit.max_waiting, limit.weight] for limit in app.limits.list()
        ]
        if hasattr(app, "list_pauses"):
            pauses = app.list_pauses()
        else:
            pauses = _method(operations.pausing, "active_pauses", "board")().pauses
        snapshot["pauses"] = [
            {name: value for name, value in pause.as_dict().items() if name != "members"} for pause in pauses
        ]
    if hasattr(app, "plans"):
        snapshot["replays"] = [plan.as_dict() for plan in app.plans.list()]
        snapshot["tokens"] = [token.as_dict() for token in app.tokens.list()]
        snapshot["schedules"] = {
            schedule.name: [run.as_dict() for run in app.schedules.history(schedule.name)]
            for schedule in app.schedules.list()
        }
    if hasattr(app, "batches"):
        snapshot["batches"] = [
            {**batch.as_dict(), "members": app.batches.members(batch.id).as_dict()}
            for batch in app.batches.list().items
        ]
        snapshot["tenant schedules"] = [schedule.as_dict() for schedule in app.tenant_schedules.list().items]
        snapshot["endpoints"] = [
            # These two depend on the formats that the process declares.
            {**endpoint.as_dict(), "rotation_overlaps": None, "single_signature_headers": None}
            for tenant in sorted({destination.tenant for destination in app.destinations.list()})
            if tenant  # an internal destination has none
            for endpoint in app.endpoints(tenant).list()
        ]
    plain: dict[str, Any] = json.loads(json.dumps(snapshot))
    return plain


def _method(owner: object, name: str, earlier_name: str) -> Any:
    """Return a method that earlier releases, which this module also records, have under another name."""
    return getattr(owner, name, None) or getattr(owner, earlier_name)


def payload(app: Redrive, delivery_id: str) -> str | None:
    """Return a delivery's payload, or None if it was erased."""
    try:
        return app.operations.payload(delivery_id)[1].decode()
    except Conflict:
        return None


def changes(before: dict[str, Any], app: Redrive) -> list[str]:
    """Describe each value of a snapshot that the ledger now reports differently."""
    found = compare("the ledger", before, read(app))
    return [text for text in found if not (_is_ambiguity_correction(text, before) or _JOB_SUCCESS.fullmatch(text))]


def compare(path: str, before: Any, now: Any) -> Iterator[str]:
    """Describe each changed or missing value of a JSON document. New fields are ignored."""
    if isinstance(before, dict) and isinstance(now, dict):
        for name, value in before.items():
            if name not in now:
                yield f"{path} has no {name} any more"
            elif name not in PROSE_FIELDS and not (name in SOMETIMES_PROSE and _is_phrase(value)):
                yield from compare(f"{path}.{name}", value, now[name])
    elif isinstance(before, list) and isinstance(now, list) and len(before) == len(now):
        for number, (old_item, new_item) in enumerate(zip(before, now, strict=True)):
            yield from compare(f"{path}[{number}]", old_item, new_item)
    elif before != now or type(before) is not type(now):
        yield f"{path} was {before!r}, and is {now!r}"


def _is_phrase(value: Any) -> bool:
    return any(map(_is_phrase, value)) if isinstance(value, list) else isinstance(value, str) and " " in value


def _is_ambiguity_correction(text: str, before: dict[str, Any]) -> bool:
    """Early releases wrongly reported that an unclassified exception could not have taken effect."""
    became_ambiguous = text.endswith("ambiguous was False, and is True")
    match = re.match(r"the ledger\.(?:dead\[(\d+)\]|(dlv_\w+))\.", text) if became_ambiguous else None
    if match is None:
        return False
    outcomes = before[match[2]]["attempts"] if match[2] else [before["dead"][int(match[1])]]
    return any(outcome["category"] == "handler_error" for outcome in outcomes)


if __name__ == "__main__":
    with Redrive(sys.argv[1]) as ledger:
        lines = [f"{json.dumps(name)}: {json.dumps(value)}" for name, value in read(ledger).items()]
    print("{", ",\n".join(lines), "}", sep="\n")
