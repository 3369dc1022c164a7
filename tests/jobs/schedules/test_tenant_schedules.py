"""Schedules that are created at run time, enqueue middleware for scheduled runs, and the check for missing handlers."""

import json
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest
from tests.support.cli_rig import CliResult, ok, run
from tests.support.raw_sql import dump

from redrive import UNIQUE, Policy, Redrive
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.policy import JOBS
from redrive.domain.schedule import format_due_time
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.errors import Conflict, Forbidden, InvalidInput, NotFound, UnknownHandler
from redrive.health.missing_handlers import check_handlers
from redrive.jobs.schedules.tenant_scheduler import BATCH_SIZE, CLAIM_US, TenantScheduler
from redrive.ledger.integrity.clock_repair import repair_clock
from redrive.ledger.integrity.verify import verify
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.tables import tenant_schedules
from redrive.ledger.tables.retention import RetentionRules
from redrive.operations.adoption.steps import stop_schedules
from redrive.runtime.internals import AppInternals
from redrive.runtime.periodic import create_scheduler
from redrive.testing import Sandbox

START = int(datetime(2027, 3, 27, 8, tzinfo=UTC).timestamp()) * SECOND
"""The day before Berlin's clocks go forward."""


class Shop:
    """An application with a manual clock."""

    def __init__(self, url: str) -> None:
        self.now = START
        self.app = Redrive(url, environment="test", clock=lambda: self.now)
        self.ran: list[tuple[str, dict]] = []

        @self.app.handler("report", policy=Policy(max_age="30d"))
        async def report(ctx, payload):
            self.ran.append((ctx.tenant, payload))

    def tick(self, after_us: int = 0, handlers: tuple[str, ...] = ("report",)) -> bool:
        self.now += after_us
        return TenantScheduler(self.app.ledger, handlers, self.app._prepare_runs).tick(threading.Event())

    def decisions(self, tenant: str = "default") -> list[str]:
        return [view.decision for view in reversed(self.app.tenant_schedules.history("digest", tenant=tenant))]

    def jobs(self) -> list:
        return self.app.operations.search(DeliveryFilter(), limit=1000).items


@pytest.fixture
def shop(url: str) -> Iterator[Shop]:
    instance = Shop(url)
    with instance.app as app:
        app.init()
        yield instance
        assert verify(app.ledger).problems == ()


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("tenant-schedule")
def test_tenants_with_the_same_schedule_name_get_their_own_runs(shop: Shop) -> None:
    schedules = shop.app.tenant_schedules
    schedules.set(
        "daily digest", "report", tenant="acme", cron="30 2 * * *", timezone="Europe/Berlin", payload={"n": 1}
    )
    schedules.set("daily digest", "report", tenant="zenith", cron="30 2 * * *", payload={"n": 2})
    assert not shop.tick()
    assert shop.app.operations.due().next_due_at == START + 17 * HOUR
    shop.now += 20 * HOUR
    assert not shop.tick(handlers=("other",)), "a worker without the handler leaves the schedule alone"
    assert shop.app.run(burst=True).next_due_at == START + 40 * HOUR + 30 * MINUTE
    assert sorted(shop.ran) == [
        ("acme", {"n": 1, "due": "2027-03-28T01:00Z"}),  # 02:30 does not exist that night
        ("zenith", {"n": 2, "due": "2027-03-28T02:30Z"}),
    ]
    assert schedules.delete("daily digest", tenant="acme").last.disposition == "delivered"
    shop.tick(DAY)
    assert sorted(job.tenant for job in shop.jobs()) == ["acme", "zenith", "zenith"]
    assert len(schedules.history("daily digest", tenant="acme")) == 1


@pytest.mark.slow
def test_catch_up_and_overlap_rules_apply(shop: Shop) -> None:
    rules = {
        "latest": {},
        "all": {"catch_up": "all", "overlap": "allow"},
        "serial": {"catch_up": "all"},
        "none": {"catch_up": "skip"},
        "skip": {"overlap": "skip"},
    }
    for tenant, options in rules.items():
        shop.app.tenant_schedules.set("digest", "report", tenant=tenant, every="1h", **options)
    shop.tick(2 * HOUR + 5 * MINUTE)
    shop.tick(55 * MINUTE)
    assert {tenant: shop.decisions(tenant) for tenant in rules} == {
        "latest": ["superseded", "run"],
        "all": ["run", "run", "run"],
        "serial": ["run"],
        "none": ["outside_window", "outside_window", "run"],
        "skip": ["superseded", "run", "overlap_skipped"],
    }
    assert not shop.tick(SECOND), "blocked schedules are not checked on every tick"
    for job in shop.jobs():
        shop.app.cancel(job.id, reason="done")
    shop.tick(MINUTE)
    assert (shop.decisions("latest"), shop.decisions("serial")) == (["superseded", "run", "run"], ["run", "run"])


@pytest.mark.slow
def test_changes_are_audited_and_only_a_pause_skips_due_times(shop: Shop) -> None:
    schedules = shop.app.tenant_schedules
    for _ in range(2):
        schedules.set("digest", "report", every="1h", overlap="allow", actor="ada")
    shop.now += HOUR
    schedules.set("digest", "report", every="1h", overlap="allow", payload={"to": "private"}, actor="ada")
    shop.tick()
    assert schedules.payload("digest") == {"to": "private"}
    shop.now += HOUR
    schedules.set("digest", "report", every="30m", overlap="allow", actor="ada")
    schedules.pause("digest", reason="unpaid", actor="ada")
    assert not shop.tick(30 * MINUTE)
    schedules.resume("digest", actor="ada")
    shop.tick()
    shop.tick(30 * MINUTE)
    assert shop.decisions() == ["run", "run", "paused", "run"]
    schedules.delete("digest", actor="ada")
    entries = [entry for entry in shop.app.audit.export() if entry.target == "schedule default/digest"]
    actions = [entry.action.removeprefix("schedule.") for entry in entries]
    assert actions == ["created", "changed", "changed", "paused", "resumed", "removed"]
    assert "private" not in repr(entries)
    shop.now += 40 * DAY
    shop.app.operations.purge(RetentionRules.parse({"delivered": "1d", "identity": "30d"}), actor="ada")
    with pytest.raises(NotFound):
        shop.decisions()


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("tenant-schedule")
def test_concurrent_workers_enqueue_a_burst_once_and_in_batches(shop: Shop) -> None:
    count, batch_sizes = BATCH_SIZE + 30, []
    for number in range(count):
        shop.app.tenant_schedules.set("digest", "report", tenant=f"t{number}", cron="@daily", jitter="1h")

    @shop.app.hooks.around_enqueue
    def measure(specs):
        batch_sizes.append(len(specs))
        yield

    shop.now += 16 * HOUR
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(shop.tick, [0] * 4))
    jobs = shop.jobs()
    assert len(jobs) == len({job.tenant for job in jobs}) == sum(batch_sizes) == count
    assert len(batch_sizes) <= 5
    assert len({job.available_at for job in jobs}) > count // 2, "jitter differs between tenants"


@pytest.mark.promise("tenant-schedule")
def test_an_expired_claim_neither_loses_nor_repeats_a_run(shop: Shop) -> None:
    shop.app.tenant_schedules.set("digest", "report", every="1h", overlap="allow")
    shop.now += HOUR

    @contextmanager
    def stall(runs):
        assert not shop.tick(), "the claim hides the schedule from other workers"
        assert shop.tick(CLAIM_US)
        shop.app.tenant_schedules.delete("digest")
        shop.app.tenant_schedules.set("digest", "report", every="1d")
        with shop.app._prepare_runs(runs) as insert:
            yield insert

    TenantScheduler(shop.app.ledger, ("report",), stall).tick(threading.Event())
    assert (len(shop.jobs()), shop.decisions()) == (1, ["run"])
    assert shop.app.tenant_schedules.get("digest").next_at == START + 16 * HOUR


@pytest.mark.slow
@pytest.mark.promise("scheduled-middleware")
def test_middleware_changes_scheduled_runs_and_a_rejection_delays_only_that_run(shop: Shop) -> None:
    app, rejected, enqueued = shop.app, {"acme", "default"}, []
    app.schedule("nightly clean up", every="1h")(lambda ctx, payload: None)
    for tenant in ("acme", "zenith"):
        app.tenant_schedules.set("digest", "report", tenant=tenant, every="1h")

    @app.hooks.around_enqueue
    def middleware(specs):
        app.tenant_schedules.set("spare", "report", tenant="hook", every="7d")  # middleware can write to the ledger
        if any(spec.tenant in rejected for spec in specs):
            raise PermissionError("private")
        specs[:] = [replace(spec, scope="hooked") for spec in specs]
        enqueued.extend(job.delivery_id for job in (yield))

    declared = create_scheduler(AppInternals(app), lambda: 1)
    declared.tick_now()
    shop.tick(HOUR)
    declared.tick_now()
    assert [job.tenant for job in shop.jobs()] == ["zenith"]
    error = app.tenant_schedules.get("digest", tenant="acme").error
    assert "PermissionError" in error
    assert "private" not in error
    rejected.clear()
    shop.tick(MINUTE)
    declared.tick_now()
    jobs = shop.jobs()
    assert sorted(enqueued) == sorted(job.id for job in jobs)
    assert {(job.handler, job.tenant, job.scope) for job in jobs} == {
        ("nightly_clean_up", "default", "hooked"),
        ("report", "acme", "hooked"),
        ("report", "zenith", "hooked"),
    }
    assert app.tenant_schedules.get("digest", tenant="acme").error is None
    assert [view.decision for view in app.schedules.history("nightly clean up")] == ["run"]


def test_pages_cover_every_schedule_once(shop: Shop) -> None:
    schedules = shop.app.tenant_schedules
    keys = [(tenant, name) for tenant in ("a", "a/b", "é") for name in ("B", "a", "a b", "a-b")]
    for tenant, name in keys:
        schedules.set(name, "report", tenant=tenant, every="1h")
    for tenant in (None, "a/b"):
        pages = [schedules.list(tenant=tenant, limit=1)]
        while pages[-1].next:
            pages.append(schedules.list(tenant=tenant, limit=1, after=pages[-1].next))
        listed = [(view.tenant, view.name) for page in pages for view in page.items]
        assert listed == [key for key in keys if tenant in (None, key[0])]


def test_invalid_schedules_are_rejected_and_none_runs_in_a_sandbox() -> None:
    app = Redrive()

    @app.task(name="digest")
    def digest(days: int) -> None: ...

    with Sandbox(app) as sandbox:
        valid = {"name": "digest", "handler": "digest", "every": "1h", "payload": {"days": 1}}
        for change in (
            *({"name": name} for name in ("a/b", " a", "", 5)),
            *({"handler": name} for name in ("unknown", "sweep", "webhook")),
            *({"payload": value} for value in ({"days": "x"}, {}, {"days": 1, "due": 1}, {"days": "x" * 70_000})),
            *({"cron": "@daily"}, {"every": "1s"}, {"tenant": ""}, {"tenant": None}, {"catch_up": "some"}),
            {"every": None, "cron": "@daily", "timezone": "Mars/Olympus"},
        ):
            with pytest.raises(InvalidInput):
                app.tenant_schedules.set(**valid | change)
        assert app.tenant_schedules.list().items == []
        app.tenant_schedules.set(**valid)
        sandbox.clock.advance("2h")
        sandbox.drain()
        assert sandbox.deliveries() == []


def test_clock_repair_rewinds_schedules_without_repeating_a_run(tmp_path: Path) -> None:
    shop = Shop(f"sqlite:///{tmp_path}/ledger.db")
    with shop.app as app:
        app.init()
        app.tenant_schedules.set("digest", "report", every="1h", overlap="allow")
        shop.tick(2 * HOUR)
        shop.now = START
        repair_clock(app.ledger, actor="ada", reason="the clock jumped")
        shop.tick(HOUR)
        shop.tick(HOUR)
        assert (shop.decisions(), len(shop.jobs())) == (["run", "run"], 2)
        assert app.ledger.read_sync(tenant_schedules.next_wakeup_at) == START + 3 * HOUR


@pytest.mark.slow
@pytest.mark.promise("tenant-scope")
def test_client_and_cli_manage_one_tenants_schedules(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path}/ledger.db"
    with Shop(url).app as app:
        app.init()
        app.tenant_schedules.set("daily digest", "report", tenant="zenith", every="2h")
        token, _ = app.tokens.create("ada", Role.OPERATOR, tenants=["acme"])
        server = AsgiServer(Api(app), "127.0.0.1", 0, only=True)
        try:
            with Client(server.address, token) as client:
                schedules = client.tenant_schedules
                view = schedules.set("daily digest", "report", every=timedelta(hours=1), payload={"to": None})
                assert [view] == schedules.list().items == app.tenant_schedules.list(tenant="acme").items
                assert schedules.payload("daily digest") == {"to": None}
                with pytest.raises(Forbidden):
                    schedules.delete("daily digest", tenant="zenith")
                with pytest.raises(InvalidInput):
                    schedules.set("daily digest", "report", every="2h", tenant=None)
            remote = ok("schedule", "list", "-o", "json", "--ledger", server.address, env={"REDRIVE_TOKEN": token})
            assert [item["tenant"] for item in remote.json["items"]] == ["acme"]
        finally:
            server.close()
    ledger = ("--ledger", url, "--environment", "test")
    assert "zenith" in ok("schedule", "list", *ledger).out
    assert ok("schedule", "list", "-o", "json", "-n", "1", *ledger).json["more"]
    for words in (("next",), ("history",), ("pause", "--reason", "x"), ("resume",), ("remove", "--reason", "x")):
        arguments = ("schedule", *words, "daily digest", "--tenant", "acme", *ledger)
        if words[0] not in ("next", "history"):
            before = dump(url)
            ok(*arguments, "--dry-run")
            assert dump(url) == before
        ok(*arguments)
    assert [item["tenant"] for item in ok("schedule", "list", "-o", "json", *ledger).json["items"]] == ["zenith"]


@pytest.mark.slow
def test_check_reports_jobs_and_schedules_of_a_renamed_task(
    url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> None:
    module = f"renamed_{request.node.callspec.id}"
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / f"{module}.py").write_text(
        f"from redrive import Redrive\napp = Redrive({url!r}, environment='test')\n"
        "app.handler('billing.invoice')(lambda ctx, payload: None)\n"
    )
    ledger = ("--ledger", url, "--environment", "test")

    def warnings() -> dict[str, dict]:
        checks = json.loads(run("check", "-o", "json", "--app", f"{module}:app", *ledger).out)["checks"]
        return {check["check"]: check for check in checks if check["check"] in ("handlers", "schedules")}

    with Redrive(url, environment="test") as app:
        app.init()
        app.enqueue("billing.invoice", key=UNIQUE, allow_unknown=True, policy=JOBS)
        assert warnings() == {}
        app.enqueue("shop.invoice", key=UNIQUE, delay="1h", allow_unknown=True, policy=JOBS)
        app.tenant_schedules.set("monthly", "shop.invoice", cron="@monthly", allow_unknown=True)
        found = warnings()
        assert [(check["state"], check["value"].split(":")[0]) for check in found.values()] == [
            ("warning", "shop.invoice")
        ] * 2
        assert "billing.invoice" in found["handlers"]["advice"]
        ok(*found["handlers"]["advice"].partition("run: redrive ")[2].split(), "--yes", *ledger)
        app.tenant_schedules.delete("monthly")
        assert warnings() == {}


def test_check_does_not_advise_cancelling_the_jobs_of_an_application_that_shares_a_handler(url: str) -> None:
    advice = []
    with Redrive(url, environment="test") as app:
        app.handler("ship")(lambda ctx, payload: None)

        @app.handler("shared")
        def check_other_application(ctx, payload):
            advice.extend(result.advice for result in check_handlers(app.ledger, lambda: ["shared"]))

        app.init()
        app.enqueue("ship", key=UNIQUE, delay="1h")
        app.enqueue("shared", key=UNIQUE)
        app.run(burst=True)
        check_other_application(None, None)
    assert ["redrive cancel" in text for text in advice] == [False, True]


def test_stored_payload_stops_a_schedule_once_its_handler_is_sensitive(shop: Shop, url: str) -> None:
    schedules = shop.app.tenant_schedules
    for tenant, payload in (("acme", {"token": "plain"}), ("paused", {"token": "plain"}), ("globex", None)):
        schedules.set("digest", "report", tenant=tenant, every="1h", payload=payload)
    schedules.pause("digest", tenant="paused", reason="unpaid")

    def warnings() -> list[str]:
        checks = json.loads(run("check", "-o", "json", "--ledger", url, "--environment", "test").out)["checks"]
        return [check["value"].rpartition(" ")[2] for check in checks if "unencrypted" in check["value"]]

    with Redrive(url, environment="test", clock=lambda: shop.now, secret_keys=["k" * 32]) as deployed:
        tenants = []
        deployed.handler("report", sensitive=True)(lambda ctx, payload: tenants.append(ctx.tenant))
        shop.now += HOUR
        deployed.run(burst=True)
        assert (tenants, warnings()) == (["globex"], ["2"])
        assert "sensitive" in schedules.get("digest", tenant="acme").error
        deployed.tenant_schedules.set("digest", "report", tenant="acme", every="1h")
        deployed.run(burst=True)
        assert (tenants, warnings()) == (["globex", "acme"], ["1"])


def test_manual_run_happens_once_and_leaves_the_timing_and_the_pause(shop: Shop) -> None:
    schedules, start = shop.app.tenant_schedules, datetime.fromtimestamp(START // SECOND, UTC)
    next_at = schedules.set("digest", "report", tenant="acme", every="1h", payload={"days": 7}).next_at
    schedules.pause("digest", tenant="acme", reason="unpaid")
    first = schedules.run("digest", tenant="acme")
    assert schedules.run("digest", start, tenant="acme") == first
    shop.now += MINUTE
    with pytest.raises(Conflict):  # the first run is unfinished
        schedules.run("digest", tenant="acme")
    with pytest.raises(InvalidInput):
        schedules.run("digest", start + timedelta(hours=1), tenant="acme")
    assert [(job.id, job.tenant) for job in shop.jobs()] == [(first.delivery, "acme")]
    view = schedules.get("digest", tenant="acme")
    assert (view.next_at, view.running, view.paused_why) == (next_at, True, "unpaid")


@pytest.mark.promise("schedule-edit", "schedule-pause")
@pytest.mark.parametrize("actions", ["change", "pause resume", "pause change resume"])
@pytest.mark.parametrize(("catch_up", "decision"), [("all", "run"), ("latest", "superseded")])
def test_waiting_runs_survive_a_change_of_timing_and_a_pause(
    shop: Shop, actions: str, catch_up: str, decision: str
) -> None:
    schedules = shop.app.tenant_schedules
    schedules.set("digest", "report", cron="0 * * * *", catch_up=catch_up)
    shop.tick(HOUR)
    shop.now += 2 * HOUR + MINUTE
    if "pause" in actions:
        schedules.pause("digest", reason="unpaid")
        shop.now += HOUR
    if "change" in actions:
        schedules.set("digest", "report", cron="0 * * * *", timezone="Europe/Berlin", catch_up=catch_up)
    if "resume" in actions:
        schedules.resume("digest")
    shop.tick()
    assert len(shop.jobs()) == 1, "the first run is unfinished"
    for _ in range(3):
        shop.now += MINUTE
        shop.app.run(burst=True)
    assert shop.decisions() == ["run", decision, "run", *(["paused"] if "pause" in actions else [])]
    assert len(shop.ran) == shop.decisions().count("run")
    assert schedules.get("digest").next_at == shop.now - shop.now % HOUR + HOUR


@pytest.mark.parametrize("overlap", ["allow", "skip"])
def test_waiting_runs_are_processed_in_chunks_after_a_change_of_timing(shop: Shop, overlap: str) -> None:
    schedules = shop.app.tenant_schedules
    schedules.set("digest", "report", every="1m", overlap=overlap)
    shop.now += 80 * MINUTE
    schedules.set("digest", "report", every="1h", overlap=overlap)
    shop.tick(HOUR)
    assert shop.decisions() == ["superseded"] * 80 + ["run"]


@pytest.mark.parametrize("is_paused", [True, False])
def test_resume_in_an_adopted_ledger_starts_no_inherited_run(shop: Shop, is_paused: bool) -> None:
    schedules = shop.app.tenant_schedules
    schedules.set("digest", "report", every="1h")
    shop.now += HOUR + MINUTE
    if is_paused:
        schedules.pause("digest", reason="unpaid")
    adoption = SimpleNamespace(actor="ada", reason="staging", write=shop.app.ledger.transact_sync)
    stop_schedules(adoption)
    assert schedules.get("digest").paused_why == ("unpaid" if is_paused else "the ledger was adopted")
    schedules.resume("digest")
    shop.tick()
    assert shop.jobs() == []
    shop.tick(HOUR)
    assert shop.decisions() == ["run"]


def test_cli_refuses_to_backfill_a_period_with_a_run_of_another_timing(
    shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    schedules = shop.app.tenant_schedules
    schedules.set("digest", "report", tenant="acme", cron="0 9 * * *", overlap="allow")
    period = ("--from", format_due_time(shop.now), "--to", format_due_time(shop.now + DAY))
    shop.tick(DAY)
    schedules.set("digest", "report", tenant="acme", cron="0 10 * * *", overlap="allow")
    monkeypatch.setitem(sys.modules, "digest_shop", SimpleNamespace(app=shop.app))
    result = run("schedule", "backfill", "digest", "--tenant", "acme", *period, "--app", "digest_shop:app")
    assert (result.code, len(shop.jobs())) == (2, 1)


@pytest.mark.promise("schedule-run-repeatable")
@pytest.mark.parametrize("decision", ["paused", "outside_window", "superseded"])
def test_skipped_time_runs_once_on_request(shop: Shop, decision: str) -> None:
    schedules = shop.app.tenant_schedules
    window = "10m" if decision == "outside_window" else "1d"
    schedules.set("digest", "report", tenant="acme", every="1h", overlap="allow", window=window)
    if decision == "paused":
        schedules.pause("digest", tenant="acme", reason="unpaid")
        shop.now += HOUR
        schedules.resume("digest", tenant="acme")
    shop.tick(HOUR if decision == "paused" else 2 * HOUR)
    assert shop.decisions("acme") == [decision, "run"]
    first, second = (schedules.run("digest", datetime(2027, 3, 27, 9, tzinfo=UTC), tenant="acme") for _ in range(2))
    assert (first, shop.decisions("acme")) == (second, ["run", "run"])
    assert sorted(job.key[-6:] for job in shop.jobs()) == ["09:00Z", "10:00Z"]


@pytest.mark.slow
@pytest.mark.promise("schedule-commands")
@pytest.mark.parametrize(("is_remote", "overlap"), [(False, "buffer_one"), (True, "allow")], ids=["direct", "api"])
def test_cli_runs_and_backfills_a_tenants_skipped_times(
    url: str, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, is_remote: bool, overlap: str
) -> None:
    shop = Shop(url)
    shop.now -= 1000 * DAY  # over the API, the command's own clock decides which times have passed
    request.addfinalizer(shop.app.close)
    shop.app.init()
    app, schedules = shop.app, shop.app.tenant_schedules
    app.schedule("digest", cron="@yearly")(lambda ctx, payload: None)
    for tenant in ("acme", "zenith"):
        schedules.set("digest", "report", tenant=tenant, every="1h", overlap=overlap)
        schedules.pause("digest", tenant=tenant, reason="unpaid")
    times = [format_due_time(schedules.get("digest", tenant="acme").next_at + hours * HOUR) for hours in range(4)]
    shop.now = schedules.get("digest", tenant="acme").next_at + 2 * HOUR
    schedules.resume("digest", tenant="acme")
    monkeypatch.setitem(sys.modules, "digest_shop", SimpleNamespace(app=app))
    token, _ = app.tokens.create("ada", Role.OPERATOR)
    with closing(AsgiServer(Api(app), "127.0.0.1", 0, only=True)) as server:
        connection = ("--ledger", server.address) if is_remote else ("--app", "digest_shop:app")

        def schedule(*words: str) -> CliResult:
            arguments = ("schedule", *words, "digest", "--tenant", "acme", "-o", "json", *connection)
            return run(*arguments, env={"REDRIVE_TOKEN": token})

        backfill = ("backfill", "--from", times[0], "--to", times[3])
        assert (schedule(*backfill, "--dry-run").code, shop.jobs()) == (0, [])
        assert len({schedule("run", "--at", times[1]).json["delivery"] for _ in range(2)}) == 1
        app.run(burst=True)
        if overlap != "allow":
            assert (schedule(*backfill).code, len(shop.jobs())) == (6, 2)
            app.run(burst=True)
        assert [schedule(*backfill).json["requested"] for _ in range(2)] == [2 if overlap == "allow" else 1, 0]
    app.run(burst=True)
    assert sorted((tenant, payload["due"]) for tenant, payload in shop.ran) == [("acme", at) for at in times[:3]]


@pytest.mark.parametrize(("handler", "payload"), [("export", {}), ("report", {"days": 7})], ids=["handler", "payload"])
@pytest.mark.parametrize(
    ("catch_up", "manual_hour", "due_times"),
    [("all", 9, ["09:00Z", "10:00Z"]), ("all", 10, ["09:00Z", "10:00Z"]), ("latest", 10, ["10:00Z"])],
)
def test_time_that_ran_manually_does_not_run_again_after_a_change(
    shop: Shop, handler: str, payload: dict, catch_up: str, manual_hour: int, due_times: list[str]
) -> None:
    shop.app.handler("export")(lambda ctx, payload: None)
    schedules, options = shop.app.tenant_schedules, {"every": "1h", "catch_up": catch_up, "overlap": "allow"}
    schedules.set("digest", "report", **options)
    shop.now += 2 * HOUR + MINUTE
    schedules.run("digest", datetime(2027, 3, 27, manual_hour, tzinfo=UTC))
    schedules.set("digest", handler, payload=payload, **options)
    shop.tick(handlers=(handler,))
    assert sorted(job.key[-6:] for job in shop.jobs()) == due_times
    view = schedules.get("digest")
    assert (view.error, view.next_at) == (None, START + 3 * HOUR)


def test_manual_run_needs_the_handler(shop: Shop) -> None:
    shop.app.tenant_schedules.set("digest", "elsewhere", every="1h", allow_unknown=True)
    with pytest.raises(UnknownHandler):
        shop.app.tenant_schedules.run("digest")
    assert not shop.jobs()


@pytest.mark.slow
@pytest.mark.promise("schedule-zone")
@pytest.mark.parametrize(
    ("hour", "zone", "runs"), [(9, "America/New_York", ["27T09", "28T13"]), (12, "Asia/Tokyo", ["27T03", "28T03"])]
)
def test_change_of_zone_runs_each_local_time_once(shop: Shop, hour: int, zone: str, runs: list[str]) -> None:
    for timezone, hours in [(None, [1, 2]), (zone, [0, 5, 22])]:  # the zone changes at 11:00Z
        shop.app.tenant_schedules.set("digest", "report", cron=f"0 {hour} * * *", timezone=timezone)
        for elapsed in hours:
            shop.now += elapsed * HOUR
            shop.app.run(burst=True)
    assert [payload["due"][8:13] for _, payload in shop.ran] == runs
