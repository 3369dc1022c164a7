"""Schemas of responses whose JSON differs from their dataclass fields."""

from collections.abc import Callable, Mapping
from typing import Any, Final

from redrive.access.audit_descriptions import AuditChange
from redrive.domain.recovery_rules import RecoveryRules
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.ledger.records import DeadLetterView, PauseView
from redrive.ledger.tables.audit import AuditEntry
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.dead_letters.selected import DiscardPreview
from redrive.operations.deliveries.records import PayloadView
from redrive.operations.pause.report import ActivePause, NewPause
from redrive.operations.replays.preview import PlanPreview
from redrive.tuning.doctor.diagnosis import Diagnosis
from redrive.webhooks.model import Destination
from redrive.webhooks.probe import ProbeResult
from redrive.wire.destinations import setting_schemas

Of = Callable[[Any], dict[str, Any]]
"""Function that returns the schema of an annotation."""
TEXT: Final = {"type": "string"}
COUNT: Final = {"type": "integer"}
BOOLEAN: Final = {"type": "boolean"}
TIME: Final = {"type": "string", "format": "date-time"}
NULLABLE_TEXT: Final = {"type": ["string", "null"]}
DIGEST: Final = {"type": "string", "description": "Hash of the selected deliveries and of which may have taken effect."}

HIDDEN_FIELDS: Final[Mapping[type, str]] = dict.fromkeys((DeadLetterView, PauseView, ActivePause, NewPause), "number")
"""Ledger-wide sequence numbers, which responses omit."""
PROPERTY_OVERRIDES: Final[Mapping[type, Mapping[str, Any]]] = {
    ReplayView: {
        **dict.fromkeys(("number", "full_ns", "reached", "resumed_from")),
        "digest": DIGEST,
        "awaits_approval": BOOLEAN,
        "under_way": COUNT,
        "to_go": COUNT,
    },
    LimitView: {"etag": TEXT},
    RecoveryRules: {"good_for": None, "good_for_us": COUNT},
    DiscardPreview: {"numbers": None, "deliveries": None},
    PlanPreview: {"letters": None, "died": None, "digest": DIGEST, "selected": COUNT, "in_doubt": COUNT},
    **{cls: {name: None} for cls, name in HIDDEN_FIELDS.items()},
}
"""Overrides of a record's properties. None removes the property."""


def required_object(properties: Mapping[str, Any], text: str = "") -> dict[str, Any]:
    """Build an object schema in which every property is required."""
    description = {"description": text} if text else {}
    return {"type": "object", **description, "properties": dict(properties), "required": list(properties)}


def array_schema(schema: Mapping[str, Any]) -> dict[str, Any]:
    """Build an array schema with the given item schema."""
    return {"type": "array", "items": dict(schema)}


def _destination_schema(schema_of: Of) -> dict[str, Any]:
    identity = dict.fromkeys(("destination_id", "tenant", "name"), TEXT)
    origin = {**TEXT, "description": "Origin of the URL. The path is hidden because it may contain a token."}
    times = {"disabled_at": {"type": ["string", "null"], "format": "date-time"}, "created_at": TIME}
    state = {"origin": origin, "enabled": BOOLEAN, "disabled_why": NULLABLE_TEXT, **times, "receiver_duplicates": COUNT}
    settings = {name: schema for name, schema in setting_schemas().items() if name != "url"}
    flags = {"removed": BOOLEAN, "is_endpoint": BOOLEAN, "is_internal": BOOLEAN}
    schema = required_object({**identity, **state, **flags, "etag": TEXT, **settings}, "A webhook destination.")
    # These are omitted when they have their default.
    for name in ("credential_scope", "signatures", "channels", "reports_outcomes", "is_endpoint", "is_internal"):
        schema["required"].remove(name)
    return schema


def _test_result_schema(schema_of: Of) -> dict[str, Any]:
    text_fields = dict.fromkeys(("outcome", "category", "phase"), TEXT)
    status = {"type": ["integer", "null"]}
    other_fields = {
        "delivered": BOOLEAN,
        "status": status,
        "fault": NULLABLE_TEXT,
        "detail": NULLABLE_TEXT,
        "sent": BOOLEAN,
        "duration_us": COUNT,
    }
    return required_object({**text_fields, **other_fields}, "The result of a test request.")


def _diagnosis_schema(schema_of: Of) -> dict[str, Any]:
    """Build the JSON Schema of a diagnosis: the suspected retry loops, with their findings and retry budgets."""
    finding = required_object(dict.fromkeys(("rule", "evidence", "advice"), TEXT))
    times = {"opened_at": TIME, "delivered_at": {"type": ["string", "null"], "format": "date-time"}}
    budget = required_object(
        {"job": TEXT, "opened": TEXT, "producer": NULLABLE_TEXT, "release": NULLABLE_TEXT, "attempts": COUNT, **times}
    )
    suspect_fields = {
        "event": NULLABLE_TEXT,
        "destination": NULLABLE_TEXT,
        "deliveries": COUNT,
        "attempts": COUNT,
        "of_destination": BOOLEAN,
    }
    suspect = required_object({**suspect_fields, "findings": array_schema(finding), "budgets": array_schema(budget)})
    counts = dict.fromkeys(("entries", "deliveries", "attempts"), COUNT)
    other_fields = {"first_at": TIME, "last_at": TIME, "suspects": array_schema(suspect), "notes": array_schema(TEXT)}
    return required_object(
        {**counts, **other_fields}, "Retry loops and related problems found among recent deliveries."
    )


def _payload_schema(schema_of: Of) -> dict[str, Any]:
    return required_object(dict.fromkeys(("content_type", "payload_base64"), TEXT), "A delivery's payload.")


def _change_schema(schema_of: Of) -> dict[str, Any]:
    entry: dict[str, Any] = schema_of(AuditEntry)
    extra_fields = {"before": {}, "after": {}, "did": TEXT, "change": TEXT}
    return required_object({**entry["properties"], **extra_fields}, "An audit entry with a human-readable description.")


CUSTOM_SCHEMAS: Final[Mapping[type, Callable[[Of], dict[str, Any]]]] = {
    Destination: _destination_schema,
    ProbeResult: _test_result_schema,
    Diagnosis: _diagnosis_schema,
    AuditChange: _change_schema,
    PayloadView: _payload_schema,
}
