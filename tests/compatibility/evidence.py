"""All that a ledger says of its work, as any release reads it: ``python -m tests.compatibility.evidence URL``."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

from tests.compatibility import transcript

from redrive import Redrive


def read(app: Redrive) -> dict[str, Any]:
    """Each delivery with its payload and timeline; dead letters, destinations, schemas, limits and pauses."""
    operations = app.operations
    found: dict[str, Any] = {
        view.id: {
            **view.as_dict(),
            "payload": operations.payload(view.id)[1].decode(),
            "attempts": [one.as_dict() for one in operations.attempts(view.id)],
            "timeline": [one.as_dict() for one in operations.timeline(view.id)],
        }
        for view in operations.search(limit=100).items
    }
    found["dead"] = [one.as_dict() for one in operations.dead(limit=100).items]
    found["dead counts"] = [one.as_dict() for one in operations.dead_counts()]
    found["destinations"] = {
        one.name: [one.destination_id, one.tenant, one.enabled, one.disabled_at, dict(one.settings.public())]
        for one in app.destinations.list()
    }
    found["schemas"] = app.destinations.schemas()
    if hasattr(app, "limits"):
        found["limits"] = [[one.kind, one.name, one.rate, one.max_waiting, one.weight] for one in app.limits.list()]
        found["pauses"] = [one.as_dict() for one in operations.pausing.board().pauses]
    if hasattr(app, "plans"):
        found["replays"] = [one.as_dict() for one in app.plans.list()]
        found["tokens"] = [one.as_dict() for one in app.tokens.list()]
        found["schedules"] = {
            one.name: [run.as_dict() for run in app.schedules.history(one.name)] for one in app.schedules.list()
        }
    plain: dict[str, Any] = json.loads(json.dumps(found))
    return plain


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
