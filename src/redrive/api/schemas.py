"""Schemas of responses whose JSON differs from their dataclass fields."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from redrive.api.settings import shapes
from redrive.doctor.diagnosis import Diagnosis
from redrive.ledger.records import DeadLetterView, PauseView
from redrive.ledger.tables.audit import AuditEntry
from redrive.ledger.tables.redrives import RedriveView
from redrive.operations.audit_descriptions import AuditChange
from redrive.recovery.preview import PlanPreview
from redrive.webhooks.destinations import Destination
from redrive.webhooks.probe import ProbeResult

Of = Callable[[Any], dict[str, Any]]
"""Function that returns the schema of an annotation."""
TEXT: Final = {"type": "string"}
COUNT: Final = {"type": "integer"}
TRUTH: Final = {"type": "boolean"}
TIME: Final = {"type": "string", "format": "date-time"}
MAYBE: Final = {"type": ["string", "null"]}
DIGEST: Final = {"type": "string", "description": "Hash of the selected deliveries and of which may have taken effect."}

CALLED: Final[Mapping[str, str]] = {
    "AuditChange": "Change",
    "BlockedScopeResponse": "ClosedGate",
    "ClearLimitResponse": "Cleared",
    "CorrectionResponse": "Corrected",
    "DeadLetterCount": "DeadCount",
    "DestinationToggleResponse": "Switched",
    "DiscardPreviewResponse": "Chosen",
    "DiscardResponse": "Closed",
    "FleetStatistics": "Figures",
    "InDoubtResponse": "InDoubt",
    "LimitResponse": "LimitedGate",
    "LimitStatistics": "GateFigure",
    "OverviewResponse": "Situation",
    "PlanDiff": "Difference",
    "PlanPreview": "Survey",
    "PolicyFinding": "Finding",
    "PreflightResult": "Evidence",
    "PreviewGroup": "Group",
    "ProbeResult": "Tried",
    "ReceiptVerification": "Proof",
    "RemovalImpact": "Removal",
    "RemoveSchemaResponse": "Unchecked",
    "ReplayItem": "Item",
    "ReplayLimit": "Ceiling",
    "ReplayReasonCount": "RedriveReason",
    "RetentionResponse": "Kept",
    "StateCount": "Stands",
    "StateReason": "Reason",
    "StatusExplanation": "Because",
    "TenantBacklog": "SweepDue",
    "TenantStatistics": "TenantFigure",
    "UnclaimedWork": "Unclaimed",
}
"""Released schema names, by the name of the class that they describe."""
HIDDEN: Final[Mapping[type, str]] = {DeadLetterView: "number", PauseView: "number"}
"""Ledger-wide sequence numbers, which responses omit."""
DIFFERENT: Final[Mapping[type, Mapping[str, Any]]] = {
    RedriveView: {
        **dict.fromkeys(("number", "full_ns", "reached", "resumed_from")),
        "digest": DIGEST,
        "awaits_approval": TRUTH,
        "under_way": COUNT,
        "to_go": COUNT,
    },
    PlanPreview: {"letters": None, "died": None, "digest": DIGEST, "selected": COUNT, "in_doubt": COUNT},
    **{kind: {name: None} for kind, name in HIDDEN.items()},
}
"""Overrides of a record's properties. None removes the property."""


def fields(properties: Mapping[str, Any], text: str = "") -> dict[str, Any]:
    """Build an object schema in which every property is required."""
    said = {"description": text} if text else {}
    return {"type": "object", **said, "properties": dict(properties), "required": list(properties)}


def many(schema: Mapping[str, Any]) -> dict[str, Any]:
    """Build an array schema with the given item schema."""
    return {"type": "array", "items": dict(schema)}


def _destination(of: Of) -> dict[str, Any]:
    known = dict.fromkeys(("destination_id", "tenant", "name"), TEXT)
    origin = {**TEXT, "description": "Origin of the URL. The path is hidden because it may contain a token."}
    times = {"disabled_at": {"type": ["string", "null"], "format": "date-time"}, "created_at": TIME}
    state = {"origin": origin, "enabled": TRUTH, "disabled_why": MAYBE, **times, "receiver_duplicates": COUNT}
    settings = {name: shape.nullable for name, shape in shapes().items() if name != "url"}
    found = fields({**known, **state, "removed": TRUTH, "etag": TEXT, **settings}, "A webhook destination.")
    found["required"].remove("credential_scope")  # omitted when unset
    return found


def _tried(of: Of) -> dict[str, Any]:
    words = dict.fromkeys(("outcome", "category", "phase"), TEXT)
    status = {"type": ["integer", "null"]}
    facts = {"delivered": TRUTH, "status": status, "fault": MAYBE, "detail": MAYBE, "sent": TRUTH, "duration_us": COUNT}
    return fields({**words, **facts}, "The result of a test request.")


def _diagnosis(of: Of) -> dict[str, Any]:
    finding = fields(dict.fromkeys(("rule", "evidence", "advice"), TEXT))
    times = {"opened_at": TIME, "delivered_at": {"type": ["string", "null"], "format": "date-time"}}
    budget = fields({"job": TEXT, "opened": TEXT, "producer": MAYBE, "release": MAYBE, "attempts": COUNT, **times})
    whose = {"event": MAYBE, "destination": MAYBE, "deliveries": COUNT, "attempts": COUNT, "of_destination": TRUTH}
    suspect = fields({**whose, "findings": many(finding), "budgets": many(budget)})
    counts = dict.fromkeys(("entries", "deliveries", "attempts"), COUNT)
    rest = {"first_at": TIME, "last_at": TIME, "suspects": many(suspect), "notes": many(TEXT)}
    return fields({**counts, **rest}, "Retry loops and related problems found among recent deliveries.")


def _change(of: Of) -> dict[str, Any]:
    entry: dict[str, Any] = of(AuditEntry)
    more = {"before": {}, "after": {}, "did": TEXT, "change": TEXT}
    return fields({**entry["properties"], **more}, "An audit entry with a human-readable description.")


WRITTEN: Final[Mapping[type, Callable[[Of], dict[str, Any]]]] = {
    Destination: _destination,
    ProbeResult: _tried,
    Diagnosis: _diagnosis,
    AuditChange: _change,
}
