"""All that a ledger says of its work, as any release reads it: ``python -m tests.compatibility.evidence URL``."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

from tests.compatibility import transcript

from redrive import Redrive
from redrive.errors import Conflict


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
    snapshot["dead"] = [dead_letter.as_dict() for dead_letter in operations.dead(limit=100).items]
    snapshot["dead counts"] = [count.as_dict() for count in operations.dead_counts()]
    snapshot["destinations"] = {
        destination.name: [
            destination.destination_id,
            destination.tenant,
            destination.enabled,
            destination.disabled_at,
            dict(destination.settings.public()),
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
        snapshot["pauses"] = [pause.as_dict() for pause in operations.pausing.board().pauses]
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
            {**endpoint.as_dict(), "rotation_overlaps": None}  # depends on the formats that the process declares
            for tenant in sorted({destination.tenant for destination in app.destinations.list()})
            if tenant  # an internal destination has none
            for endpoint in app.endpoints(tenant).list()
        ]
    plain: dict[str, Any] = json.loads(json.dumps(snapshot))
    return plain


def payload(app: Redrive, delivery_id: str) -> str | None:
    """Return a delivery's payload, or None if it was erased."""
    try:
        return app.operations.payload(delivery_id)[1].decode()
    except Conflict:
        return None


def save(app: Redrive) -> None:
    """Write a snapshot of the ledger to the working directory, for :func:`compare`."""
    Path("snapshot.json").write_text(json.dumps(read(app)), encoding="utf-8")


def compare(app: Redrive) -> None:
    """Print the number of deliveries in the snapshot, and everything in it that the ledger now reports differently."""
    snapshot = json.loads(Path("snapshot.json").read_text(encoding="utf-8"))
    differences = list(transcript.missed("the ledger", snapshot, read(app)))
    print(json.dumps({"deliveries": sum(name.startswith("dlv_") for name in snapshot), "differences": differences}))


if __name__ == "__main__":
    with Redrive(sys.argv[1]) as ledger:
        lines = [f"{json.dumps(name)}: {json.dumps(value)}" for name, value in read(ledger).items()]
    print("{", ",\n".join(lines), "}", sep="\n")
