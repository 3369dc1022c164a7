"""Human-readable descriptions of audit entries."""

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final, Self

from redrive.ledger.records import Record, format_span
from redrive.ledger.tables.audit import AuditEntry
from redrive.ledger.times import format_iso

REFUSED: Final = "access.refused"
"""Audit action for a denied request. The entry's target is the attempted action."""
_TEMPLATES: Final = {
    REFUSED: "was refused: {}",
    "handler.interrupted": "interrupted attempts of handler {}",
    "batch.cancelled": "cancelled batch {}",
    "batch.results_viewed": "viewed the results of batch {}",
    "destination.add": "added {}",
    "destination.change": "changed {}",
    "destination.enable": "enabled {}",
    "destination.disable": "disabled {}",
    "destination.remove": "removed {}",
    "endpoint.described": "changed the description of {}",
    "endpoint.dismiss": "dismissed the missed events of {}",
    "endpoint.example": "sent an example event to {}",
    "endpoint.recover": "recovered the missed deliveries of {}",
    "endpoint.resend": "resent a delivery to {}",
    "endpoint.resume": "resumed {}",
    "endpoint.secret_revealed": "viewed the signing secret of {}",
    "endpoint.template": "set the endpoint template",
    "event.payload_erased": "erased the payload of event {}",
    "tenant.erasure_started": "started erasing {}",
    "tenant.redacted": "redacted entries of the {}",
    "secrets.rekeyed": "encrypted the stored secrets with the current key",
    "token.sessions_revoked": "revoked the sign-in links and sessions of {}",
    "delivery.payloads_searched": "searched the payloads of {}",
    "delivery.arguments_viewed": "viewed the arguments of {}",
    "delivery.payload_viewed": "viewed the payload of {}",
    "delivery.result_viewed": "viewed the result of {}",
    "delivery.metadata_viewed": "viewed the metadata of {}",
    "delivery.cancel_requested": "requested cancellation of {}",
    "deliveries.retried": "requested an early retry of {}",
    "deliveries.cancelled": "cancelled {}",
    "dead.acknowledged": "acknowledged {}",
    "dead.expected": "marked the cause {} as expected",
    "dead.unmarked": "stopped expecting the cause {}",
    "dead.discard_approved": "approved a discard of dead letters",
    "dead.exported": "exported {} with their payloads",
    "gate.trial_requested": "requested a trial delivery to {}",
    "gate.paused": "paused {}",
    "gate.resumed": "resumed {}",
    "gate.unblocked": "unblocked {}",
    "limit.set": "limited {}",
    "limit.cleared": "cleared the limits of {}",
    "event_type.release": "released the event type {} to tenants",
    "event_type.schema": "changed the schema of {}",
    "retention.purged": "deleted records past their retention period",
    "recovery.rules": "changed the replay approval threshold",
    "redrive.halt_all": "halted the replays of several tenants",
    "queue.imported": "imported dead letters of {}",
    "queue.import_stopped": "stopped importing dead letters of {}",
    "queue.peeked": "viewed dead letters of {} in the broker",
    "ledger.adoption_started": "started adopting a copy of the ledger",
    "ledger.adopted": "adopted a copy of the ledger",
    "ledger.declared_original": "declared a copy of the ledger the original",
    "ledger.renamed": "renamed the ledger's environment",
    "ledger.copied": "copied the ledger to PostgreSQL",
    "ledger.application_forgotten": "forgot a renamed or retired application",
    "ledger.flushed": "flushed the ledger with the application's database",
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
_DURATION_FIELDS: Final = frozenset({"max_age", "base", "cap", "floor", "retry_after_cap", "duration_us"})
"""Fields whose values are durations in microseconds."""
_MAX_LENGTH: Final = 300
_TIMESTAMP_PATTERN: Final = re.compile(r"(\d{4}-\d\d-\d\d)T(\d\d:\d\d:\d\d)\.\d{6}Z")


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
        change = _TIMESTAMP_PATTERN.sub(r"\1 \2Z", _describe_change(entry.action, before, after))
        return cls(entry, _summary(entry, names, before, after), _truncate(change))

    def as_dict(self) -> dict[str, Any]:
        """Return a JSON-serializable dict of the entry and its description, with ``before`` and ``after`` decoded."""
        values = {"before": read(self.entry.before), "after": read(self.entry.after)}
        return {**self.entry.as_dict(), **values, "did": self.did, "change": self.change}

    @staticmethod
    def _fields_from_json(document: Mapping[str, Any]) -> dict[str, Any]:
        entry = dict(document)
        for name in ("before", "after"):
            if not isinstance(entry[name], str | None):
                entry[name] = json.dumps(entry[name])
        return {**document, "entry": entry}


def read(text: str | None) -> Any:
    """Decode an entry's ``before`` or ``after`` as JSON, falling back to the plain text."""
    try:
        return None if text is None else json.loads(text)
    except ValueError:
        return text


def target_destinations(entries: Iterable[AuditEntry]) -> set[str]:
    """Return the destinations whose display names :meth:`AuditChange.of` needs for some entries."""
    return {name for entry in entries if (name := _target_destination(entry)) is not None}


def _target_destination(entry: AuditEntry) -> str | None:
    return entry.target.removeprefix("destination ") if entry.target.startswith(("dst_", "destination ")) else None


def _summary(entry: AuditEntry, names: Mapping[str, str], before: Any, after: Any) -> str:
    noun, _, verb = entry.action.rpartition(".")
    target = entry.target
    if (name := _target_destination(entry)) is not None:
        target = f"destination {names.get(name, name)}"
    if entry.action == "destination.change" and isinstance(after, dict) and _changed_keys(before, after) == ["secrets"]:
        return f"rotated the secret of {target}"
    if entry.action in _TEMPLATES:
        return _TEMPLATES[entry.action].format(target)
    if noun == "redrive":
        return f"{_REPLAY_VERBS.get(verb, verb)} replay {target}"
    noun = noun.replace("_", " ")
    return f"{verb.replace('_', ' ')} {target if target.startswith(noun) else f'{noun} {target}'}"


def _describe_change(action: str, before: Any, after: Any) -> str:
    if action == "gate.paused" and isinstance(after, dict):
        until = f"until {after.get('until') or 'resumed'}"
        return until + (", max_age is suspended" if after.get("age") == "stop" else "")
    if action == "gate.resumed" and isinstance(before, dict):
        until = f" until {before['until']}" if before.get("until") else ""
        return f"was paused by {before.get('placed_by')}{until}"
    if action == "tenant.redacted" and isinstance(after, dict):
        return f"tenant {after.get('tenant')}, entries {', '.join(after.get('seals', ()))}"
    if action == "endpoint.resend" and isinstance(after, dict):
        original, sent_as = after.get("delivery"), after.get("sent_as")
        return f"{original} was {before}" + ("" if sent_as == original else f", copied as {sent_as}")
    if action == "destination.tested" and isinstance(after, dict):
        status, error = after.get("status"), after.get("error") or after.get("category")
        duration_text = f" after {format_span(after['duration_us'])}" if "duration_us" in after else ""
        return (
            f"{'succeeded' if after.get('ok') else 'failed'}: {f'status {status}' if status else error}{duration_text}"
        )
    if isinstance(before, dict) and isinstance(after, dict):
        old, new = dict(_flatten(before)), dict(_flatten(after))
        changed_keys = _changed_keys(old, new)
        return ", ".join(
            f"{name} {_format_value(name, old.get(name))} → {_format_value(name, new.get(name))}"
            for name in changed_keys
        )
    if before is None:
        return "" if after is None else _format_fields(after)
    return f"was {_format_fields(before)}" if after is None else f"{_format_fields(before)} → {_format_fields(after)}"


def _changed_keys(before: Any, after: dict[str, Any]) -> list[str]:
    old = before if isinstance(before, dict) else {}
    return [name for name in {**old, **after} if old.get(name) != after.get(name)]


def _flatten(fields: Mapping[str, Any]) -> Iterator[tuple[str, Any]]:
    """Yield key-value pairs, flattening one level of nested dicts."""
    for name, value in fields.items():
        yield from value.items() if isinstance(value, dict) else [(name, value)]


def _format_fields(value: Any) -> str:
    if not isinstance(value, dict):
        return _format_value("", value)
    set_fields = (
        (name, field_value)
        for name, field_value in _flatten(value)
        if field_value is False or field_value not in (None, [], "", 0)
    )
    return ", ".join(
        f"{name.removesuffix('_us')} {_format_value(name, field_value)}" for name, field_value in set_fields
    )


def _format_value(name: str, value: Any) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if value is None or value == []:
        return "none"
    if isinstance(value, int) and name.endswith(("since", "until")):
        return format_iso(value)
    if isinstance(value, int):
        return format_span(value) if name in _DURATION_FIELDS else f"{value:,}"
    if name == "digest":
        return str(value)[:12]
    if isinstance(value, list):
        return ", ".join(_format_value(name, element) for element in value)
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)


def _truncate(text: str) -> str:
    return text if len(text) <= _MAX_LENGTH else text[: _MAX_LENGTH - 3] + "..."
