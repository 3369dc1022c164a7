"""Call every method of the client, and print each result or error as JSON: ``python calls.py AREA``."""

import dataclasses
import json
import os
import sys
import threading
import time
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from enum import Enum
from pathlib import Path

from redrive import DestinationSettings, Event, JobSpec, Policy, RedriveError
from redrive.client import Client
from redrive.domain.gates import Gate, GateKind, Rate
from redrive.ledger.queries.criteria import AuditFilter, DeadFilter, DeliveryFilter
from redrive.recovery.plans import Pacing
from redrive.recovery.preview import Selection
from redrive.recovery.resend import Resend

URL = f"http://127.0.0.1:{os.environ['PORT']}"
client, colleague = (Client(URL, token) for token in Path("token").read_text().split())
PLACEHOLDERS = {"number", "numbers", "letters", "died", "full_ns", "reached", "resumed_from"}
"""Fields that the API does not always send, and that the client then fills with zeros."""
results = {}


def plain(value):
    """Convert a result to JSON types, keeping the name of each record's class."""
    if isinstance(value, Enum):
        return f"{type(value).__name__}.{value.name}"
    if dataclasses.is_dataclass(value) or hasattr(value, "_fields"):
        names = getattr(value, "_fields", None) or [field.name for field in dataclasses.fields(value)]
        names = [name for name in names if name[0] != "_" and name not in PLACEHOLDERS]
        return {"class": type(value).__name__} | {name: plain(getattr(value, name)) for name in names}
    if isinstance(value, Mapping):
        return {str(key): plain(item) for key, item in value.items()}
    if isinstance(value, Iterable) and not isinstance(value, str | bytes):
        return [plain(item) for item in value]
    if value is None or isinstance(value, str | int | float):
        return value
    return repr(value) if isinstance(value, bytes) else type(value).__name__


def call(path, *args, using=client, **kwargs):
    """Call a method by its path, such as ``plans.show``, and keep the result under that path."""
    method = using
    for name in path.split("."):
        method = getattr(method, name)
    try:
        result = method(*args, **kwargs)
        results.setdefault(path, []).append(plain(result))
    except RedriveError as error:
        result = results.setdefault(path, []).append({"raises": type(error).__name__, "code": error.code})
    return result


def jobs():
    job = call("enqueue", "bill", {"order": 1}, key=("order", 1), tenant="acme", delay="1h", priority=1).delivery_id
    call("enqueue", "bill", {"order": 2}, key=("order", 1), tenant="acme")
    call("enqueue_many", [JobSpec("later", 1, 1, "bulk", policy=Policy(max_attempts=2))], allow_unknown=True)
    call("operations.pausing.hold", job, reason="check")
    call("operations.search", DeliveryFilter(tenant="acme", held=True), limit=1)
    call("operations.pausing.release", job, reason="checked")
    call("operations.cancel", job, reason="obsolete")
    call("operations.show", "dlv_" + "0" * 26)
    (finished,) = (view.id for view in client.operations.search(DeliveryFilter(handler="total")).items)
    for name in ("show", "attempts", "timeline", "payload", "result", "progress"):
        call(f"operations.{name}", finished)
    call("insight.explain", finished)
    call("operations.flagged", [finished])
    call("operations.look_alike", 1, lambda key: b"")
    call("operations.event_payload", "acme", 1)
    retrying, unwanted = DeliveryFilter(handler="sync"), DeliveryFilter(tenant="bulk")
    call("bulk.retry", retrying, reason="recovered", rate="5/s", seen=call("bulk.preview_retry", retrying, rate="5/s"))
    call("bulk.cancel", unwanted, reason="obsolete", seen=call("bulk.preview_cancel", unwanted))
    for name in ("status", "due", "retention", "envelopes", "workers"):
        call(f"operations.{name}")
    call("examine")
    call("audit.list", AuditFilter(text="checked"), limit=1)
    call("ledger.estimate")
    results["insight.figures"] = [dict.fromkeys(plain(client.insight.figures(60_000_000)), "...")]


def webhooks():
    settings = DestinationSettings(f"{URL}/hook", event_types=("order.*",), allow_http=True)
    destination = call("destinations.add", "orders", settings, tenant="acme", reason="new").destination_id
    call("destinations.change", "orders", dataclasses.replace(settings, scope="eu"), tenant="acme")
    call("destinations.rotate_secret", "orders", "env:SIGNING_SECRET", overlap_us=60_000_000, tenant="acme")
    call("destinations.get", "orders", tenant="acme")
    call("destinations.get", "missing", tenant="acme")
    call("destinations.list", tenant="acme")
    call("destinations.test", "orders", tenant="acme")
    call("destinations.set_schema", "order.paid", {"type": "object"})
    call("destinations.schemas")
    event = call("publish", "order.paid", {"order": 1}, event_id="A-1", tenant="acme", scope="eu")
    call("publish_many", [Event("order.paid", {"order": 1}, "A-1", "acme", "eu")])
    call("destinations.disable", "orders", reason="moved", tenant="acme")
    call("destinations.enable", "orders", tenant="acme")
    for path in ("destination_names", "naming.destinations", "naming.labels"):
        method = getattr(client.operations.naming if "." in path else client.operations, path.rpartition(".")[2])
        results[f"operations.{path}"] = [plain(method()[destination])]
    call("operations.naming.unknown", DeadFilter(tenant="acme"))
    call("operations.naming.meant", Gate(GateKind.DESTINATION, "orders"), tenant="acme")
    call("plans.look", Resend(tenant="acme", destination="orders", event_id="A-1"))
    call("history.event", event.event_id)
    call("history.destination", destination)
    call("history.deaths", destination)
    call("destinations.preview_removal", "orders", tenant="acme")
    call("destinations.remove", "orders", reason="closed", tenant="acme")


def limits():
    tenant = Gate(GateKind.TENANT, "acme")
    call("limits.set", tenant, rate=Rate.parse("5/s"), max_waiting=100, reason="contract")
    call("insight.closed", call("limits.list"), time.time_ns() // 1000)
    call("limits.unblock", tenant, reason="recovered")
    call("limits.clear", tenant)
    call("operations.pausing.pause", tenant, reason="maintenance", for_us=3_600_000_000, stop_age=True)
    call("operations.pausing.board")
    call("operations.pausing.in_doubt", tenant, paused=True)
    call("insight.why", tenant="acme")
    call("insight.failing")
    call("operations.pausing.resume", tenant, reason="done")


def recovery():
    replayed, rejected, discarded, corrected = (
        DeadFilter(tenant=tenant) for tenant in ("replayed", "rejected", "discarded", "corrected")
    )
    call("operations.dead_counts", replayed)
    call("operations.dead_errors", replayed)
    call("letters.correct", call("operations.dead", corrected, limit=1).items[0].delivery, 2, reason="typo")
    preview = call("letters.look", Selection(discarded))
    call("letters.approve_discard", Selection(discarded), reason="checked", seen=preview, using=colleague)
    call("letters.discard", Selection(discarded), reason="obsolete", seen=preview)
    call("plans.approve_over", 100, reason="policy")
    results["plans.rules"] = [client.plans.rules().approve_over]
    call("plans.reject", client.plans.create(Selection(rejected), reason="fixed").id, reason="early")
    preview, pacing = call("plans.look", Selection(replayed)), Pacing(Rate.parse("5/s"), canary=1, attempts=2)
    plan = call("plans.create", Selection(replayed), reason="fixed", pacing=pacing, seen=preview)
    for name in ("show", "items", "diff"):
        call(f"plans.{name}", plan.id)
    call("plans.list", limit=1)
    call("plans.approve", plan.id, reason="mine")
    call("plans.approve", plan.id, reason="checked", digest=plan.digest, using=colleague)
    call("releases.start", plan.id)
    call("releases.obstacles", plan.id)
    call("releases.halt", plan.id, reason="check")
    call("releases.resume", plan.id, reason="checked", rate=Rate.parse("4/s"))
    call("releases.set_rate", plan.id, Rate.parse("3/s"), reason="slower")
    call("releases.halt_all", reason="incident")
    call("releases.end", plan.id, reason="enough")
    call("releases.watch", plan.id, stop=threading.Event(), wait_s=0, seen=lambda view: None)
    call("releases.reasons", plan.id)
    call("history.redrive", plan.id)


def schedules():
    call("schedules.remove", "obsolete", reason="unused")
    call("schedules.timing", "report")
    results["schedules.next"] = [len(client.schedules.next("report", 2))]
    call("schedules.run", "report", datetime(2026, 1, 1, 2, tzinfo=UTC), reason="missed")
    call("schedules.backfill", "report", datetime(2024, 12, 1, tzinfo=UTC), datetime(2025, 2, 1, tzinfo=UTC))
    call("schedules.history", "report", limit=1)
    call("schedules.pause", "report", reason="audit")
    call("schedules.resume", "report")
    results["schedules.list"] = [[view.name for view in client.schedules.list()]]


def sweeps():
    due = datetime(2026, 1, 1, tzinfo=UTC)
    call("sweeps.policy_names")
    call("sweeps.check", "notes")
    call("sweeps.impact", "notes", due)
    call("sweeps.plan", "notes", due)
    call("sweeps.forecast", "notes")
    sweep = call("sweeps.run", "notes", due).id
    call("sweeps.confirm", sweep, reason="expected")
    call("sweeps.cancel", sweep, reason="check")
    call("sweeps.resume", sweep, reason="checked")
    call("sweeps.latest", "notes", 1)
    for name in ("show", "tenants", "verify"):
        call(f"sweeps.{name}", sweep)


with client:
    globals()[sys.argv[1]]()
colleague.close()
print(json.dumps(results))
