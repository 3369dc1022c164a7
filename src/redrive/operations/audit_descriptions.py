"""Human-readable descriptions of audit entries."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final, Self

from redrive.ledger.records import Record, span
from redrive.ledger.tables.audit import AuditEntry

REFUSED: Final = "access.refused"
"""Audit action for a denied request. The entry's target is the attempted action."""
_TEMPLATES: Final = {
    REFUSED: "was refused: {}",
    "destination.add": "added {}",
    "destination.change": "changed {}",
    "destination.enable": "enabled {}",
    "destination.disable": "disabled {}",
    "destination.remove": "removed {}",
    "delivery.payload_viewed": "viewed the payload of {}",
    "delivery.result_viewed": "viewed the result of {}",
    "delivery.cancel_requested": "requested cancellation of {}",
    "deliveries.retried": "requested an early retry of {}",
    "deliveries.cancelled": "cancelled {}",
    "dead.discard_approved": "approved a discard of dead letters",
    "gate.trial_requested": "requested a trial delivery to {}",
    "gate.paused": "paused {}",
    "gate.resumed": "resumed {}",
    "gate.unblocked": "unblocked {}",
    "limit.set": "limited {}",
    "limit.cleared": "cleared the limits of {}",
    "event_type.schema": "changed the schema of {}",
    "retention.purged": "deleted records past their retention period",
    "recovery.rules": "changed the replay approval threshold",
    "queue.imported": "imported dead letters of {}",
    "queue.import_stopped": "stopped importing dead letters of {}",
    "ledger.copied": "copied the ledger to PostgreSQL",
    "ledger.reopened": "made the copied ledger writable again",
    "clock.repaired": "set the ledger's clock back",
}
"""Description templates by action. Other actions use their last segment as the verb, as in ``delivery.held``."""
_REPLAY_VERBS: Final = {
    "plan": "planned",
    "approve": "approved",
    "reject": "rejected",
    "start": "started",
    "halt": "halted",
    "resume": "resumed",
    "rate": "changed the rate of",
    "end": "ended",
    "done": "completed",
}
_TIMES: Final = frozenset({"max_age", "base", "cap", "floor", "retry_after_cap", "duration_us"})
"""Fields whose values are durations in microseconds."""
_LONGEST: Final = 300
_INSTANT: Final = re.compile(r"(\d{4}-\d\d-\d\d)T(\d\d:\d\d:\d\d)\.\d{6}Z")


@dataclass(frozen=True, slots=True)
class AuditChange(Record):
    """An audit entry with a human-readable description."""

    entry: AuditEntry
    did: str
    """Summary of the action, such as ``paused destination accounting``."""
    change: str
    """Changed values, such as ``max_attempts 5 → 8``. Empty if the entry has no details."""

    @classmethod
    def of(cls, entry: AuditEntry, names: Mapping[str, str]) -> Self:
        """Describe an audit entry. ``names`` maps destination IDs to display names."""
        before, after = read(entry.before), read(entry.after)
        change = _INSTANT.sub(r"\1 \2Z", _changed(entry.action, before, after))
        return cls(entry, _summary(entry, names, before, after), _shortened(change))

    def as_dict(self) -> dict[str, Any]:
        """Return a JSON-serializable dict of the entry and its description, with ``before`` and ``after`` decoded."""
        values = {"before": read(self.entry.before), "after": read(self.entry.after)}
        return {**self.entry.as_dict(), **values, "did": self.did, "change": self.change}


def read(text: str | None) -> Any:
    """Decode an entry's ``before`` or ``after`` as JSON, falling back to the plain text."""
    try:
        return None if text is None else json.loads(text)
    except ValueError:
        return text


def _summary(entry: AuditEntry, names: Mapping[str, str], before: Any, after: Any) -> str:
    noun, _, verb = entry.action.rpartition(".")
    target = entry.target
    if target.startswith(("dst_", "destination ")):
        name = target.removeprefix("destination ")
        target = f"destination {names.get(name, name)}"
    if entry.action == "destination.change" and isinstance(after, dict) and _differing(before, after) == ["secrets"]:
        return f"rotated the secret of {target}"
    if entry.action in _TEMPLATES:
        return _TEMPLATES[entry.action].format(target)
    if noun == "redrive":
        return f"{_REPLAY_VERBS.get(verb, verb)} replay {target}"
    noun = noun.replace("_", " ")
    return f"{verb.replace('_', ' ')} {target if target.startswith(noun) else f'{noun} {target}'}"


def _changed(action: str, before: Any, after: Any) -> str:
    if action == "gate.paused" and isinstance(after, dict):
        until = f"until {after.get('until') or 'resumed'}"
        return until + (", deliveries do not expire" if after.get("age") == "stop" else "")
    if action == "gate.resumed" and isinstance(before, dict):
        until = f" until {before['until']}" if before.get("until") else ""
        return f"was paused by {before.get('placed_by')}{until}"
    if action == "destination.tested" and isinstance(after, dict):
        status, why = after.get("status"), after.get("error") or after.get("category")
        took = f" after {span(after['duration_us'])}" if "duration_us" in after else ""
        return f"{'succeeded' if after.get('ok') else 'failed'}: {f'status {status}' if status else why}{took}"
    if isinstance(before, dict) and isinstance(after, dict):
        was, now = dict(_flat(before)), dict(_flat(after))
        differing = _differing(was, now)
        return ", ".join(
            f"{name} {_format_value(name, was.get(name))} → {_format_value(name, now.get(name))}" for name in differing
        )
    if before is None:
        return "" if after is None else _facts(after)
    return f"was {_facts(before)}" if after is None else f"{_facts(before)} → {_facts(after)}"


def _differing(before: Any, after: dict[str, Any]) -> list[str]:
    was = before if isinstance(before, dict) else {}
    return [name for name in {**was, **after} if was.get(name) != after.get(name)]


def _flat(facts: Mapping[str, Any]) -> Iterator[tuple[str, Any]]:
    """Yield key-value pairs, flattening one level of nested dicts."""
    for name, value in facts.items():
        yield from value.items() if isinstance(value, dict) else [(name, value)]


def _facts(value: Any) -> str:
    if not isinstance(value, dict):
        return _format_value("", value)
    said = ((name, one) for name, one in _flat(value) if one is False or one not in (None, [], "", 0))
    return ", ".join(f"{name.removesuffix('_us')} {_format_value(name, one)}" for name, one in said)


def _format_value(name: str, value: Any) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if value is None or value == []:
        return "none"
    if isinstance(value, int):
        return span(value) if name in _TIMES else f"{value:,}"
    if name == "digest":
        return str(value)[:12]
    if isinstance(value, list):
        return ", ".join(_format_value(name, one) for one in value)
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)


def _shortened(text: str) -> str:
    return text if len(text) <= _LONGEST else text[: _LONGEST - 3] + "..."
