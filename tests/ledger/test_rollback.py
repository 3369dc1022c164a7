"""The ledger records the features that end rollback, and enforces the oldest release that they require."""

from __future__ import annotations

import asyncio
import re
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from uuid import UUID, uuid4

import psycopg
import pytest
from tests.support.cli_rig import run
from tests.support.pages import ROOT
from tests.support.policies import full_policy

from redrive import Conflict, DestinationSettings, Redrive, SigningSecret
from redrive.app import JobSpec
from redrive.domain.delivery import NewDelivery
from redrive.domain.envelope import RAW_BYTES, payload_hash
from redrive.domain.policy import JOBS
from redrive.errors import LedgerVersion
from redrive.ledger import features, opening
from redrive.ledger.base import EnqueueRequest
from redrive.ledger.migrate import load
from redrive.ledger.statements import sql
from redrive.ledger.stats import rollback
from redrive.recovery.resend import Resend

pytestmark = pytest.mark.promise("deploy-rollback-limit")
HOOK = "https://example.com/"
QUEUES = {"orders": {"kind": "rabbitmq", "url": "amqp://127.0.0.1:1/", "exchange": "shop"}}
RAW_MESSAGE = NewDelivery(bytes(16), "job", "default", "", JOBS, payload_hash(RAW_BYTES, b"\xff"), b"\xff", RAW_BYTES)
USES = {
    "count_throttled": lambda app: app.enqueue("job", key=1, policy=full_policy(count_throttled=True)),
    "endpoints": lambda app: app.endpoints("acme").create(HOOK),
    "signatures": lambda app: app.destinations.add(
        "signed", DestinationSettings(HOOK, secrets=(SigningSecret("env:ROLLBACK_KEY"),), signatures=("github",))
    ),
    "addressed_events": lambda app: app.publish("order.paid", {}, event_id=1, destination="plain"),
    "resends": lambda app: app.plans.create(Resend(destination="later", backfill=True), reason="restored"),
    "raw_bodies": lambda app: app.ledger.submit(EnqueueRequest("test", "test", [RAW_MESSAGE]), {}),
    "ordering": lambda app: asyncio.run(app.enqueue_async("job", key=2, sequence="a")),
    "pools": lambda app: app.enqueue("job", key=3, pool="reports"),
    "job_options": lambda app: app.enqueue("job", key=4, timeout=5),
    "batches": lambda app: app.batch([]),
    "tenant_schedules": lambda app: app.tenant_schedules.set("report", "job", every="1h"),
    "type_tags": lambda app: app.untyped.enqueue(1, 2, value=UUID(int=1)),
    "routed_messages": lambda app: app.send("orders", "text", key=5, routing_key="eu"),
    "versioned_events": lambda app: app.publish("order.paid", {}, event_id=2, version=2),
    "delayed_events": lambda app: app.publish("order.paid", {}, event_id=3, delay="1h"),
    "event_schedules": lambda app: app.tenant_schedules.set("report", every="1h", event_type="a", destination="plain"),
    "version_schemas": lambda app: app.destinations.set_schema("order.paid", {}, version=2),
    "internal_destinations": lambda app: app.destinations.add("jobs", DestinationSettings(HOOK), internal=True),
    "channels": lambda app: app.destinations.add("project", DestinationSettings(HOOK, channels=("a",))),
}
FEATURES = {feature.name: feature for feature in features.FEATURES}


def application(url: str) -> Redrive:
    app = Redrive(url, secret_keys=["env:ROLLBACK_KEY"], queues=QUEUES)
    app.handler("job")(lambda context, payload: None)

    @app.task(name="untyped")
    def untyped(*numbers, value): ...

    app.untyped = untyped
    return app


@pytest.fixture(params=["sqlite", "postgres"])
def url(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    monkeypatch.setenv("ROLLBACK_KEY", "any text of 32 characters or more")
    return f"sqlite:///{tmp_path}/ledger.db" if request.param == "sqlite" else request.getfixturevalue("database")


@pytest.fixture
def app(url: str) -> Iterator[Redrive]:
    with application(url) as app:
        app.init()
        app.destinations.add("plain", DestinationSettings(HOOK, event_types=("*",)))
        yield app


def register(app: Redrive, version: str, seen_ago_s: int = 0, host: str = "host") -> None:
    app.ledger.transact_sync(
        lambda tx, now: tx.rows(
            sql("worker_insert"), (uuid4().hex, host, 1, version, "[]", now - seen_ago_s * 10**6, 1, None)
        )
    )


def recorded(app: Redrive) -> set[str]:
    return set(app.ledger.transact_sync(rollback.read_limit).features)


@pytest.mark.slow
def test_first_checkpoint_is_refused_beside_a_worker_that_would_ignore_it(app: Redrive) -> None:
    @app.handler("export", max_attempts=1)
    def export(ctx, payload):
        with pytest.raises(Conflict):
            ctx.checkpoint(1)
        app.ledger.transact_sync(lambda tx, now: tx.run(sql("worker_stopped"), (1, now)))
        ctx.checkpoint(1)
        steps.append(1)

    steps = []
    register(app, "0.9.0")
    app.enqueue("export", key=1)
    asyncio.run(app.work(burst=True))
    assert (steps, recorded(app)) == ([1], {"checkpoints"})


def test_job_with_checkpoints_waits_for_older_workers_before_its_first_step(app: Redrive) -> None:
    @app.handler("export", max_attempts=1)
    def export(ctx, payload):
        steps.append(ctx.saved)
        ctx.checkpoint(1)

    steps = []
    register(app, "0.9.0")
    job = app.enqueue("export", key=1)
    app.run(burst=True)
    assert (steps, app.show(job.id).disposition) == ([], "waiting")
    app.ledger.transact_sync(lambda tx, now: tx.run(sql("worker_stopped"), (1, now)))
    later = app.enqueue("export", key=2)
    app.run(burst=True)
    assert app.show(later.id).disposition == "delivered"


@pytest.mark.slow
def test_first_use_is_recorded_unless_a_live_worker_would_mishandle_it(app: Redrive) -> None:
    register(app, "0.4.0")
    register(app, "0.3.0", seen_ago_s=600)
    app.enqueue("job", {"*": ["timeout_us"], "text": '"**":["types",'}, key="plain", priority=1)
    app.untyped.enqueue(1, value="text")
    app.publish("order.paid", {}, event_id="plain")
    app.send("orders", "text", key="plain")
    app.destinations.add("later", DestinationSettings(HOOK + "later", event_types=("*",)))
    expected: set[str] = set()
    for name, use in USES.items():
        assert recorded(app) == expected
        if FEATURES[name].is_mishandled:
            with pytest.raises(Conflict, match=FEATURES[name].description):
                use(app)
        else:
            use(app)
            expected.add(name)
    assert recorded(app) == expected
    app.ledger.transact_sync(lambda tx, now: tx.run(sql("worker_stopped"), (1, now)))
    register(app, "0.8.0")
    for name in USES.keys() - expected:
        USES[name](app)
    assert recorded(app) == USES.keys()
    assert app.operations.verify().problems == ()


@pytest.mark.slow
def test_recorded_feature_excludes_older_workers_and_check_reports_it(app: Redrive) -> None:
    def check() -> tuple[dict, str]:
        report = run("check", "--ledger", app.url, "-o", "json").json
        return report["rollback"], next(row["state"] for row in report["checks"] if row["check"] == "rollback")

    assert check() == ({"oldest_release": "0.4.0", "features": {}, "older_workers": 0}, "ok")
    USES["count_throttled"](app)
    register(app, "0.5.0")
    USES["ordering"](app)
    for version in ("0.4.0", "0.5.12", "0.6.0.dev0", "unknown"):
        with pytest.raises(LedgerVersion):
            register(app, version)
    for version in ("0.6.0", "0.6.1", "0.7.0.dev0", "0.10.0", "1.0.0+local"):
        register(app, version)
    used = {"ordering": "0.6.0", "count_throttled": "0.5.0"}
    assert check() == ({"oldest_release": "0.6.0", "features": used, "older_workers": 1}, "warning")
    assert "back to 0.6.0" in run("check", "--ledger", app.url, "-o", "table").out
    USES["delayed_events"](app)
    assert check()[0]["oldest_release"] == "0.7.0.dev1"
    assert "back to 0.7.0," in run("check", "--ledger", app.url, "-o", "table").out


def test_running_older_worker_can_still_start_its_child_processes(app: Redrive) -> None:
    register(app, "0.5.0")
    register(app, "0.5.0", seen_ago_s=600, host="gone")
    USES["ordering"](app)
    register(app, "0.5.0")
    for host in ("gone", "new"):
        with pytest.raises(LedgerVersion):
            register(app, "0.5.0", host=host)


@pytest.mark.slow
def test_backfill_finds_unfinished_work_behind_any_number_of_newer_deliveries(app: Redrive) -> None:
    for name in ("type_tags", "pools"):
        USES[name](app)
    app.operations.cancel(USES["job_options"](app).delivery_id, reason="finished work does not limit rollback")
    app.enqueue_many([JobSpec("job", key=("newer", number)) for number in range(10_001)])

    def backfill(tx, now) -> None:
        script = "DELETE FROM {schema}.ledger_feature;" + features.expand("{backfill 0.6.0}", tx.dialect)
        for statement in script.replace("{schema}", "redrive" if tx.dialect == "postgres" else "main").split(";")[:-1]:
            tx.run(statement)

    app.ledger.transact_sync(backfill)
    assert recorded(app) == {"type_tags", "pools"}


@pytest.mark.slow
def test_refused_or_rolled_back_use_in_an_application_transaction_leaves_nothing(app: Redrive) -> None:
    register(app, "0.4.0")
    path = opening.path(app.url)
    with closing(sqlite3.connect(path) if path else psycopg.connect(app.url)) as conn:
        app.enqueue("job", key=1, lock="a", connection=conn)
        conn.rollback()
        tagged = {"value": "x", "**": ["types", {"value": "uuid"}]}
        for options in ({"metadata": {"user": 7}}, {"policy": full_policy(count_throttled=True)}, {"payload": tagged}):
            with pytest.raises(Conflict):
                app.enqueue("job", key=2, connection=conn, **options)
            conn.commit()
    assert (recorded(app), app.operations.search().items, app.operations.verify().problems) == (set(), [], ())
    assert app.enqueue("job", key=2).created


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.parametrize("url", ["postgres"], indirect=True)
def test_concurrent_first_uses_neither_wait_nor_fail(app: Redrive) -> None:
    app.enqueue("job", key="stores the policy")
    with psycopg.connect(app.url) as first, psycopg.connect(app.url) as second, psycopg.connect(app.url) as late:
        for conn in (first, second, late):
            conn.isolation_level = psycopg.IsolationLevel.SERIALIZABLE
            conn.execute("SET statement_timeout = '10s'")
            conn.execute("SELECT 1")
        for key, conn in enumerate((first, second)):
            app.enqueue("job", key=("both commit", key), pool="reports", connection=conn)
        locks = "SELECT count(*) FROM pg_locks WHERE mode = 'SIReadLock' AND relation::regclass::text LIKE '%feature%'"
        assert first.execute(locks).fetchone() == (0,)
        first.commit()
        second.commit()
        app.enqueue("job", key="older snapshot", pool="reports", connection=late)
        late.commit()
        for key, conn in enumerate((first, second)):
            app.enqueue("job", key=("first rolls back", key), timeout=5, connection=conn)
        first.rollback()
    assert recorded(app) == {"pools", "job_options"}


@pytest.mark.real_migrations
def test_migrations_and_manual_cover_every_feature() -> None:
    manual = (ROOT / "docs/reference/compatibility.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| `(\w+)` \|.*\| ([\w.]+) \| (Refused|Allowed) \|$", manual, re.MULTILINE)
    assert rows == [
        (name, feature.release.partition(".dev")[0], "Refused" if feature.is_mishandled else "Allowed")
        for name, feature in FEATURES.items()
    ]
    for dialect in ("sqlite", "postgres"):
        script = "\n".join(migration.text for migration in load(f"redrive.ledger.{dialect}"))
        for name in (name for name, feature in FEATURES.items() if feature.table):
            assert f"CREATE TRIGGER ledger_feature_{name} " in script
            predates_triggers = features.release_rank(FEATURES[name].release) <= features.release_rank("0.6.0")
            assert (f"ledger_feature SELECT '{name}'" in script) == predates_triggers


@pytest.mark.slow
def test_schema_of_another_draft_is_refused_until_older_workers_stop(app: Redrive) -> None:
    schema = {"$schema": "http://json-schema.org/draft-07/schema#"}
    register(app, "0.9.0.dev0")
    with pytest.raises(Conflict, match="drafts"):
        app.destinations.set_schema("order.paid", schema)
    assert (recorded(app), app.destinations.schemas()) == (set(), {})
    app.ledger.transact_sync(lambda tx, now: tx.run(sql("worker_stopped"), (1, now)))
    app.destinations.set_schema("order.paid", schema)
    assert recorded(app) == {"schema_drafts"}


@pytest.mark.slow
@pytest.mark.parametrize("is_new", [True, False])
def test_destination_that_reports_outcomes_excludes_older_workers(app: Redrive, is_new: bool) -> None:
    settings = DestinationSettings(HOOK, reports_outcomes=True)
    if is_new:
        app.destinations.add("jobs", settings, internal=True)
    else:
        USES["internal_destinations"](app)
        assert recorded(app) == {"internal_destinations"}
        app.destinations.update("jobs", settings)
    assert recorded(app) == {"internal_destinations", "reported_outcomes"}
    for version in ("0.8.0", "0.9.0.dev0"):
        with pytest.raises(LedgerVersion):
            register(app, version)
