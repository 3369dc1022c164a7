"""Build the ledger on which the operations run, and configure the application that opens it."""

import contextlib
import os
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from unittest import mock

import psycopg
from tests.support.cleanup_rig import DUE, POLICY, Shop
from tests.support.cli_rig import SECRET, Receiver
from tests.support.world import Tenant

from benchmarks.operations import fill
from benchmarks.operations.fill import EVENT_TYPE, HANDLERS, SUBJECT, Sizes
from benchmarks.operations.records import add_records
from benchmarks.support import ledger_fill
from redrive import DestinationSettings, JobSpec, Redrive
from redrive.domain.delivery import Disposition
from redrive.domain.policy import JOBS
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection

SCHEDULE: Final = f"{SUBJECT}-report"
SETTINGS: Final = """
ledger = "{url}"
environment = "development"
secret_keys = ["env:REDRIVE_SECRET_KEY"]
allow_http = true
allowed_private = ["127.0.0.0/8"]
allowed_ports = [443, {port}]

[recovery]
approve_over = "never"

[schedules.{schedule}]
cron = "0 * * * *"
handler = "{schedule}"
tenant = "{tenant}"
{policy}archive = "3650d"

[cleanup.old_notes]
table = "note"
tenant = "tenant_id"
age = "created_at"
keep = "2d"
holds = false
"""
VARIABLES: Final = {"REDRIVE_SECRET_KEY": "any text of 32 characters or more", "TENANCY_TEST_SECRET": SECRET}
NOTES: Final = """
    INSERT INTO note (tenant_id, created_at)
    SELECT tenant, %(due)s - make_interval(days => CASE WHEN n <= 5 AND rank %% 100 = 1 THEN 300 ELSE n END)
    FROM unnest(%(tenants)s::text[]) WITH ORDINALITY AS t (tenant, rank), generate_series(1, 10) AS n
"""
"""Every tenant has ten notes. Half of them have expired for the first tenant in each hundred."""


@dataclass(frozen=True)
class Targets:
    """The IDs and names at which the calls aim."""

    own: Tenant
    endpoint: str
    endpoint_dead: str
    """A dead letter of the endpoint."""
    busiest: str
    """The destination with the most deliveries."""
    sweep: str


@contextlib.contextmanager
def application(url: str, folder: Path, hooks: Receiver) -> Iterator[Redrive]:
    """Yield an application with the settings that commands read too, until the block ends."""
    settings = SETTINGS.format(url=url, port=hooks.port, schedule=SCHEDULE, tenant=SUBJECT, policy=POLICY)
    (folder / "redrive.toml").write_text(settings)
    with contextlib.chdir(folder), mock.patch.dict(os.environ, VARIABLES), Redrive() as app:
        app.configure_webhooks(endpoint_template={"event_types": {EVENT_TYPE: {"description": "Paid", "example": {}}}})
        app.handler(SCHEDULE, policy=JOBS)(lambda context, payload: None)
        yield app


def build(url: str, sizes: Sizes, folder: Path, hooks: Receiver) -> Targets:
    """Create and fill a ledger, with an object of every kind for the subject."""
    ledger_fill.prepare(url)
    Shop(url, folder).engine.dispose()
    with application(url, folder, hooks) as app:
        sweep = _sweep(app, sizes)
        settings = DestinationSettings("https://example.com/hooks")
        busiest = app.destinations.add("bank", settings).destination_id
        destination = app.destinations.add(f"{SUBJECT}-hooks", settings, tenant=SUBJECT).destination_id
        endpoint = app.endpoints(SUBJECT).create("https://example.com/hooks").id
        app.tenant_schedules.set("daily digest", SCHEDULE, cron="@daily", payload={}, tenant=SUBJECT)
        fill.fill(app, sizes, busiest=busiest, destination=destination, endpoint=endpoint)
        ledger_fill.settle(url)
        add_records(app, sizes.tenant_names)
        fill.store_statistics(app)
        own = _add_own_objects(app, destination, sizes)
        endpoint_dead = app.operations.dead_letters(DeadLetterFilter(destination=endpoint), limit=1).items[0].delivery
    return Targets(own, endpoint, endpoint_dead, busiest, sweep)


def _sweep(app: Redrive, sizes: Sizes) -> str:
    """Archive the expired notes. This needs a worker, so it precedes the deliveries that must stay waiting."""
    with psycopg.connect(app.url, autocommit=True) as connection:
        connection.execute(NOTES, {"due": DUE, "tenants": [SUBJECT, *sizes.tenant_names]})
        connection.execute("VACUUM (ANALYZE) note")
    app.sweeps.install()
    sweep = app.sweeps.run("notes", DUE.replace(day=1)).id
    app.run(burst=True)
    return sweep


def _add_own_objects(app: Redrive, destination: str, sizes: Sizes) -> Tenant:
    def newest(disposition: Disposition) -> list[str]:
        filters = DeliveryFilter(destination=destination, dispositions=[disposition])
        return [view.id for view in app.operations.search(filters, limit=2).items]

    def dead_jobs(handler: str) -> Selection:
        return Selection(DeadLetterFilter(tenant=SUBJECT, handler=handler))

    waiting, held = newest(Disposition.WAITING)
    app.pause(held, reason="the customer asked")
    planned, running = (
        app.plans.create(dead_jobs(handler), reason="fixed", pacing=Pacing(canary=0), actor="bob").id
        for handler in HANDLERS[2:4]
    )
    app.releases.start(running)
    event = app.publish(EVENT_TYPE, {}, event_id=f"{SUBJECT}-event", tenant=SUBJECT)
    jobs = [JobSpec("parse", key=number, delay="1d", policy=JOBS) for number in range(max(1, sizes.tenants // 10))]
    batch = app.batch(jobs, key="import", tenant=SUBJECT, allow_unknown=True)
    return Tenant(
        name=SUBJECT,
        destination=destination,
        destination_name=f"{SUBJECT}-hooks",
        event=event.event_id,
        event_key=f"{SUBJECT}-event",
        delivered=newest(Disposition.DELIVERED)[0],
        waiting=waiting,
        held=held,
        dead=newest(Disposition.DEAD)[0],
        planned=planned,
        running=running,
        schedule=SCHEDULE,
        failure=app.failures.list(tenant=SUBJECT).groups[0].id,
        batch=batch.id,
        member=next(batch.members()).delivery,
        mark="exp_0000000000000000",
    )
