"""A schedule that misses its runs is an incident, and ordinary waits are not."""

import shlex
import sys
from collections.abc import Iterator
from datetime import UTC, datetime
from importlib.resources import files
from types import ModuleType
from typing import Any

import pytest
from starlette.testclient import TestClient
from tests.support.cli_rig import ok, run
from tests.support.wording import mentions

from redrive import Policy, Redrive, Retry, Snooze
from redrive.console import Console
from redrive.domain.limits import Gate, GateKind
from redrive.ledger.statements import sql
from redrive.ledger.tables import tenant_schedules
from redrive.operations.pause.pausing import Pausing
from redrive.testing.clock import Clock

pytestmark = [pytest.mark.slow, pytest.mark.promise("overdue-schedule")]
KINDS = pytest.mark.parametrize("tenant", [None, "acme"], ids=["declared", "tenant"])


class Fleet:
    """Workers that scale to zero. Each is a new deploy of an application with the task ``bill``."""

    def __init__(self, url: str) -> None:
        self.url, self.clock = url, Clock(datetime(2026, 8, 21, 8, 59, tzinfo=UTC))
        self.operator = Redrive(url, environment="test", clock=self.clock)
        self.task = "bill"
        self.declared: dict[str, Any] | None = None
        self.signal: Exception | None = None
        self.rejects_runs = False
        self.runs: list[dict] = []
        self.notices: list[dict] | None = None

    def schedule(self, tenant: str | None, **options: Any) -> None:
        """Define the schedule ``billing``, which is hourly unless ``options`` differ."""
        options = {"every": "1h"} | options
        if tenant is None:
            self.declared = options
        else:
            self.operator.tenant_schedules.set("billing", "bill", tenant=tenant, allow_unknown=True, **options)
        self.work()

    def work(self, *waits: str) -> None:
        """Run a worker until it is idle, after each of the waits."""
        for wait in waits or ("0s",):
            self.clock.advance(wait)
            alerts = None if self.notices is None else "notify"
            schedules = {} if self.declared is None else {"billing": {"handler": self.task, **self.declared}}
            with Redrive(self.url, environment="test", clock=self.clock, schedules=schedules, alerts=alerts) as app:
                app.handler(self.task, policy=Policy(max_attempts=100, max_age="30d"))(self._bill)
                app.handler("notify")(lambda context, notice: self.notices.append(notice))
                if self.rejects_runs:
                    app.hooks.around_enqueue(_reject)
                app.run(burst=True)

    def _bill(self, context, payload) -> None:
        if self.signal is not None:
            raise self.signal
        self.runs.append(payload)

    def blockers(self, tenant: str | None = None) -> list:
        return [
            blocker
            for blocker in self.operator.insight.health(tenant=tenant).blockers
            if blocker.code == "schedule_stuck"
        ]

    def incidents(self) -> list[tuple[str, str, str | None]]:
        return [(entry.scope, entry.name, entry.tenant) for entry in self.blockers() if entry.severity == "incident"]


def _reject(specs):
    raise ValueError("rejected")
    yield


@pytest.fixture
def fleet(url: str) -> Iterator[Fleet]:
    instance = Fleet(url)
    with instance.operator as app:
        app.init()
        yield instance


@pytest.mark.full_except("sqlite")
def test_schedule_that_no_worker_declares_is_announced_once_and_its_command_retires_it(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    fleet.notices = []
    fleet.schedule(None)
    fleet.declared = None
    fleet.work("1m", "4m")
    assert fleet.blockers() == []
    fleet.work("2m", "1m")
    assert [notice["code"] for notice in fleet.notices] == ["schedule_stuck"]
    fleet.work("1h", "1d")
    (notice,) = [notice for notice in fleet.notices if notice["code"] != "digest"]
    connection = ("--app", "billing_shop:app")
    monkeypatch.setitem(sys.modules, "billing_shop", ModuleType("billing_shop"))
    sys.modules["billing_shop"].app = fleet.operator
    status = run("status", "--fail", *connection)
    assert (status.code, "billing" in status.out) == (5, True)

    ok(*shlex.split(fleet.blockers()[0].command)[1:], *connection)
    assert "schedule remove billing" in notice["command"]
    assert fleet.blockers() == []


@pytest.mark.promise("schedule-catch-up")
@pytest.mark.parametrize("catch_up", ["latest", "all"])
@pytest.mark.full_except("sqlite-all", "postgres-latest")
def test_restoring_an_overdue_schedule_starts_its_run_unless_it_was_removed(fleet: Fleet, catch_up: str) -> None:
    for is_removed in (False, True):
        fleet.schedule(None, catch_up=catch_up)
        fleet.declared = None
        fleet.work("50m", "10m")
        assert fleet.incidents() == [("schedule", "billing", None)]
        if is_removed:
            fleet.operator.schedules.remove("billing", reason="retired")
        fleet.schedule(None, catch_up=catch_up)
        assert fleet.blockers() == []
        assert [entry.disposition for entry in fleet.operator.schedules.history("billing")] == ["delivered"]


@pytest.mark.promise("schedule-definitions")
@pytest.mark.parametrize(("every", "gap"), [("1h", "20m"), ("2h", "12h")], ids=["same timing", "other timing"])
@pytest.mark.full_except("sqlite-same timing", "postgres-other timing")
def test_burst_workers_of_two_applications_with_one_schedule_name_are_an_incident_everywhere(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch, every: str, gap: str
) -> None:
    fleet.notices = []
    for _ in range(3):
        for fleet.task, fleet.declared in (("bill", {"every": "1h"}), ("invoice", {"every": every})):
            fleet.work(gap)
    fleet.work("1m")
    assert fleet.incidents() == [("schedule", "billing", None)]
    assert fleet.blockers("acme") == []
    (notice,) = [notice for notice in fleet.notices if "conflicting" in notice["summary"]][:1]
    assert (notice["code"], mentions(notice["summary"], "billing")) == ("schedule_stuck", True)
    assert TestClient(Console(fleet.operator)).get("/healthz").json()["status"] == "work_stopped"
    monkeypatch.setitem(sys.modules, "billing_shop", ModuleType("billing_shop"))
    sys.modules["billing_shop"].app = fleet.operator
    for words in (("status",), ("schedule", "list")):
        result = run(*words, "--fail", "--app", "billing_shop:app")
        assert (result.code, "conflicting" in result.out) == (5, True)
    ok(*shlex.split(fleet.blockers()[0].command)[1:], "--app", "billing_shop:app")
    fleet.work(gap, gap, gap)
    assert fleet.blockers() == []


@pytest.mark.promise("schedule-definitions")
@pytest.mark.full_except("sqlite")
def test_deploy_and_rollback_of_burst_workers_are_no_conflict(fleet: Fleet) -> None:
    for fleet.task in ("bill", "invoice", "bill"):
        fleet.schedule(None)
        for _ in range(4):
            fleet.work("30m")
            assert fleet.blockers() == []


@KINDS
@pytest.mark.full_except("sqlite-1h-declared", "sqlite-1m-tenant", "sqlite-skip-declared", "postgres-skip-tenant")
@pytest.mark.parametrize("options", [{}, {"every": "1m"}, {"every": "1m", "overlap": "skip"}], ids=["1h", "1m", "skip"])
def test_previous_run_that_keeps_snoozing_is_an_incident(fleet: Fleet, tenant: str | None, options: dict) -> None:
    fleet.signal = Snooze("2m")
    fleet.schedule(tenant, **options)
    fleet.work("1m", "1m" if options else "1h", "2m")
    assert fleet.blockers() == []
    fleet.work("2m", "2m")
    assert fleet.incidents() == [("schedule", "billing", tenant)]
    assert fleet.blockers("zenith") == []
    health = TestClient(Console(fleet.operator)).get("/healthz")
    assert health.json()["status"] == ("ok" if tenant else "work_stopped")
    fleet.signal = None
    fleet.work("2m")
    assert fleet.blockers() == []


@KINDS
@pytest.mark.full_except("sqlite-declared")
def test_previous_run_may_retry_for_an_hour(fleet: Fleet, tenant: str | None) -> None:
    fleet.signal = Retry(after="25m")
    fleet.schedule(tenant, every="5m")
    fleet.work("1m", "30m", "30m")
    assert fleet.blockers() == []
    fleet.work("30m")
    assert fleet.incidents() == [("schedule", "billing", tenant)]


@KINDS
@pytest.mark.parametrize("catch_up", ["latest", "skip"])
@pytest.mark.full_except("sqlite-latest-declared", "sqlite-skip-declared", "sqlite-skip-tenant")
def test_run_that_cannot_be_enqueued_is_an_incident(fleet: Fleet, tenant: str | None, catch_up: str) -> None:
    fleet.rejects_runs = True
    fleet.schedule(tenant, every="5m", catch_up=catch_up)
    fleet.work("1m", "2m")
    assert fleet.incidents() == []
    fleet.work("3m", "2m")
    assert fleet.incidents() == [("schedule", "billing", tenant)]
    assert "remove" not in fleet.blockers()[0].command


@pytest.mark.full_except("sqlite")
def test_renamed_task_of_ten_thousand_schedules_is_one_incident(fleet: Fleet) -> None:
    fleet.schedule("acme")

    def copy_schedule(tx, now):
        row = tenant_schedules.find(tx, "acme", "billing")
        rows = [(f"tenant-{number}", *row[1:13], None, None, None) for number in range(9_999)]
        tx.many(sql("tenant_schedule_insert"), rows)

    fleet.operator.ledger.transact_sync(copy_schedule)
    fleet.task = "invoice"
    fleet.work("7m")
    assert fleet.incidents() == [("handler", "bill", None)]
    assert "10,000" in fleet.blockers()[0].summary
    assert [(blocker.tenant, "10,000" in blocker.summary) for blocker in fleet.blockers("acme")] == [("acme", False)]
    assert fleet.blockers("zenith") == []


@KINDS
@pytest.mark.full_except("sqlite-tenant")
def test_deploys_jitter_and_an_outage_are_not_blamed_on_the_schedule(fleet: Fleet, tenant: str | None) -> None:
    fleet.schedule(tenant, jitter="50m", catch_up="skip")
    for wait in ("1m", "10m", "50m", "5h", "30m", "30m"):
        fleet.clock.advance(wait)
        assert fleet.blockers() == []
        fleet.work()
        assert fleet.blockers() == []


@pytest.mark.parametrize(
    "gate",
    [Gate(GateKind.ALL), Gate(GateKind.HANDLER, "bill"), Gate(GateKind.TENANT, "acme")],
    ids=lambda gate: gate.kind.label,
)
@pytest.mark.full_except("sqlite-tenant")
def test_time_under_a_pause_does_not_count(fleet: Fleet, gate: Gate) -> None:
    fleet.signal, pausing = Snooze("2m"), Pausing(fleet.operator.ledger)
    fleet.schedule("acme")
    fleet.work("1m")
    pausing.pause(gate, reason="maintenance")
    fleet.work("3h")
    assert fleet.blockers() == []
    pausing.resume(gate, reason="finished")
    fleet.work("1m")
    assert fleet.blockers() == []
    fleet.work("5m")
    assert fleet.incidents() == [("schedule", "billing", "acme")]
    fleet.operator.tenant_schedules.pause("billing", tenant="acme", reason="investigating")
    assert fleet.blockers() == []


@pytest.mark.full_except("sqlite")
def test_wait_for_a_tenants_limit_does_not_count(fleet: Fleet) -> None:
    fleet.operator.limits.set(Gate(GateKind.TENANT, "acme"), rate="1/d")
    fleet.schedule("acme")
    fleet.work("1m", "1h", "3h")
    assert fleet.blockers() == []
    fleet.signal = Snooze("2m")
    fleet.work("21h")
    assert fleet.blockers() == []


@pytest.mark.full_except("sqlite")
@pytest.mark.critical
def test_schedule_that_stopped_long_before_the_upgrade_is_only_information(fleet: Fleet) -> None:
    fleet.schedule(None)
    fleet.declared = None
    fleet.work("30d")
    ledger = fleet.operator.ledger
    dialect = ledger.read_sync(lambda tx: tx.dialect)
    (migration,) = [
        file for file in (files("redrive.ledger") / dialect / "migrations").iterdir() if "schedule_watch" in file.name
    ]
    ledger.transact_sync(lambda tx, now: tx.run(migration.read_text().replace("{schema}", "redrive")))
    fleet.task = "invoice"
    fleet.schedule("acme")
    fleet.work("7m")
    assert [(blocker.scope, blocker.severity) for blocker in fleet.blockers()] == [
        ("handler", "incident"),
        ("schedule", "info"),
    ]


def run_command(fleet: Fleet, monkeypatch: pytest.MonkeyPatch, command: str) -> None:
    schedules = {} if fleet.declared is None else {"billing": {"handler": "bill", **fleet.declared}}
    with Redrive(fleet.url, environment="test", clock=fleet.clock, schedules=schedules) as app:
        app.handler("bill")(lambda context, payload: None)
        monkeypatch.setitem(sys.modules, "billing_shop", ModuleType("billing_shop"))
        sys.modules["billing_shop"].app = app
        ok(*shlex.split(command)[1:], "--app", "billing_shop:app")


@KINDS
@pytest.mark.promise("dropped-run-announced")
@pytest.mark.parametrize("ending", ["command", "next run"])
@pytest.mark.full_except("sqlite-command-declared", "sqlite-next run-tenant", "postgres-command-tenant")
def test_dropped_run_is_announced_until_it_or_a_later_one_starts(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch, tenant: str | None, ending: str
) -> None:
    fleet.notices = []
    fleet.schedule(tenant, every=None, cron="0 9 21 * *", catch_up="all" if ending == "command" else "latest")
    fleet.work("26h", "1m", "1m", "1h")
    (notice,) = [notice for notice in fleet.notices if notice["code"] != "digest"]
    assert (notice["code"], "--at 2026-08-21T09:00Z" in notice["command"]) == ("schedule_stuck", True)
    assert fleet.blockers("zenith") == []
    assert TestClient(Console(fleet.operator)).get("/healthz").json()["status"] == "ok"
    if ending == "command":
        run_command(fleet, monkeypatch, notice["command"])
    fleet.work("1m" if ending == "command" else "30d", "1m", "1m")
    assert (fleet.notices[-1]["id"], fleet.notices[-1]["status"]) == (notice["id"], "resolved")
    assert len(fleet.runs) == 1


@pytest.mark.promise("dropped-run-announced")
@pytest.mark.full_except("sqlite")
def test_schedule_that_returns_to_a_deploy_too_late_gets_a_notice_with_its_run(fleet: Fleet) -> None:
    fleet.notices = []
    fleet.schedule(None, every=None, cron="0 9 21 * *", window="1h")
    declared, fleet.declared = fleet.declared, None
    fleet.work("10m", "1m", "1m")
    fleet.declared = declared
    fleet.work("2h", "1m", "1m")
    opened = [notice["command"].split()[2] for notice in fleet.notices if notice["status"] == "opened"]
    assert opened == ["remove", "run"]


@KINDS
@pytest.mark.promise("dropped-run-announced")
@pytest.mark.parametrize("options", [{"catch_up": "skip"}, {"every": "12h", "window": "3h"}], ids=["skip", "replaced"])
@pytest.mark.full_except("sqlite-skip-declared", "sqlite-skip-tenant")
def test_run_that_was_skipped_by_choice_or_replaced_is_no_incident(
    fleet: Fleet, tenant: str | None, options: dict
) -> None:
    fleet.schedule(tenant, **{"every": "1d"} | options)
    fleet.work("28h")
    assert fleet.blockers() == []


@KINDS
@pytest.mark.promise("long-waits-reported")
@pytest.mark.full_except("sqlite-declared", "postgres-tenant")
def test_paused_schedule_that_skips_runs_appears_only_in_the_digest(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch, tenant: str | None
) -> None:
    fleet.notices = []
    fleet.schedule(tenant, every="1d")
    run_command(fleet, monkeypatch, "redrive schedule pause billing --reason audit" + " --tenant acme" * bool(tenant))
    fleet.work("13h", "1m")
    assert fleet.notices == []
    fleet.work("2d", "1m")
    (digest,) = fleet.notices
    (cause,) = digest["blockers"]
    assert (digest["code"], cause["code"], cause["name"], cause["tenant"]) == ("digest", "paused", "billing", tenant)
    run_command(fleet, monkeypatch, cause["command"])
    fleet.work("1m")
    assert fleet.operator.insight.health().blockers == ()
