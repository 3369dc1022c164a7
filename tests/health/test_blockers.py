"""Every cause of stuck work appears on every surface, and its printed command can be executed."""

import html
import re
import shlex
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

import pytest
from tests.support.blocked_work import World, blocked_world
from tests.support.cli_rig import ok, run
from tests.support.hangs import LOCATION
from tests.support.portal_rig import Visitor
from tests.support.reads_support import BUSY, LEDGERS, OK, REFUSED, ledger_location
from tests.support.repairs import delete_wakeup_records

from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Actor, Role
from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import HOUR, MINUTE
from redrive.domain.worker_report import WorkerReport
from redrive.health.blockers.records import BlockerCode
from redrive.health.metrics import parse_metrics
from redrive.ledger.limits import limit_scopes
from redrive.ledger.maintenance.overdue_erasures import OverdueErasure, record_overdue
from redrive.ledger.maintenance.sweep_outcomes import SweepOutcome, SweepProblem, record_check, update_outcome
from redrive.ledger.statements import sql
from redrive.ledger.tables import watches
from redrive.operations.limits.scopes import scope_options
from redrive.operations.replays import steps

ACME = Gate(GateKind.TENANT, "acme")
CASES = {}


class Case(NamedTuple):
    """A cause, staged in front of three webhooks of a running replay, and how the surfaces must show it."""

    stage: object
    severity: str
    waiting: int
    obstacle: str | None
    portal: str | None = "delayed"
    clears: bool = True
    """Whether the printed command ends the blocker. Otherwise, it only shows more, or a worker must follow."""
    setup: dict | None = None


def case(code, *arguments, **options):
    def register(stage):
        CASES[code] = Case(stage, *arguments, **options)

    return register


@case("ledger_copied", "incident", 0, None, None, clears=False)
def record_another_location(world):
    world.desk.change("UPDATE @ledger SET location = ?", "elsewhere")


@case("no_worker", "incident", 3, "no_worker")
def stop_the_workers(world):
    world.desk.change("UPDATE @worker SET stopped_at = ?", world.desk.now)


@case("hanging", "incident", 3, "hanging")
def hang_every_slot(world):
    world.hang(10, "stalled")


@case("unserved", "incident", 3, "no_worker")
def serve_only_another_pool(world):
    world.desk.change("UPDATE @worker SET pools = ?", '["reports"]')


@case("sequence_stopped", "incident", 2, "sequence", "sequence_stopped", setup={"sequence": "a", "on_dead": "block"})
def reject_the_first_event(world):
    world.attempt(REFUSED, 1)


@case("secrets_expired", "incident", 3, "secrets_expired", None, setup={"is_managed": False})
def expire_the_secret(world):
    world.expire_secret(world.destination)


@case("unreachable", "warning", 2, "unreachable", setup={"sequence": "a"})
def lose_the_wakeup_of_a_sequence(world):
    world.app.cancel(world.deliveries[0], reason="obsolete")
    delete_wakeup_records(world.app.ledger)


@case("not_starting", "incident", 3, "not_starting")
def leave_the_worker_idle(world):
    world.wait(5 * MINUTE)


@case("expiring", "incident", 0, None, None, clears=False)
def let_every_job_expire(world):
    now = world.desk.now
    for at in (now - 10 * MINUTE, now - 5 * MINUTE, now):
        world.app.ledger.transact_sync(lambda tx, _, at=at: tx.run(sql("expiry_count"), ("ping", 1, at)))


@case("schedule_stuck", "warning", 0, None, None, clears=False)
def schedule_an_event_that_reaches_nobody(world):
    world.app.tenant_schedules.set("report", tenant="acme", every="1m", event_type="a", destination=world.endpoint)
    world.desk.change("UPDATE @tenant_schedule SET error = ?", "the destination does not subscribe")


@case("replay_halted", "incident", 3, None, "failing held")
def halt_the_replay_as_a_worker_would(world):
    (replay,) = world.app.releases.list_running()
    world.app.ledger.transact_sync(lambda tx, now: steps.halt(tx, now, replay, steps.SYSTEM_ACTOR, "too many failed"))


@case("unsent", "warning", 1, None, None, clears=False)
def address_an_event_to_a_destination_that_does_not_subscribe(world):
    world.rig.destination("crm", event_types=("invoice.*",))
    world.app.publish("order.lost", {}, tenant="acme", destination="crm")


def install_a_policy(world):
    with closing(sqlite3.connect("shop.db")) as shop:
        shop.execute("CREATE TABLE note (id INTEGER PRIMARY KEY, at TIMESTAMP)")
    policy = 'table = "note"\ntenant = false\nage = "at"\nkeep = "1y"\nholds = false\ndatabase = "sqlite:///shop.db"'
    Path("redrive.toml").write_text(f"[cleanup.notes]\n{policy}\n")
    ok("sweep", "install", *world.options)


@case("erasure_overdue", "warning", 0, None, None, clears=False)
def keep_expired_archives(world):
    install_a_policy(world)
    overdue = OverdueErasure("notes", "records", "destination notes", 20, world.app.ledger.estimate())
    record_overdue(world.app.ledger, "notes", [("all", overdue)])


@case("rows_remain", "incident", 0, None, None, clears=False)
def refuse_a_scheduled_sweep(world):
    install_a_policy(world)
    update_outcome(
        world.app.ledger,
        "notes",
        lambda _, now: SweepOutcome("notes", now, problems=(SweepProblem("", "refused", now),)),
    )


@case("sweep_refused", "warning", 0, None, None, clears=False)
def refuse_a_sweep(world):
    """Leave the cause fixed, so that the printed check passes."""
    install_a_policy(world)
    record_check(world.app.ledger, "notes", "the swept database has no table note")


@case("not_consumed", "warning", 3, "not_consumed", None, clears=False)
def observe_a_queue_without_a_consumer(world):
    (replay,) = world.app.releases.list_running()

    def observe(tx, now):
        tx.run(sql("foreign_queue_save"), ("orders", "key", "orders", 1, MINUTE, 0, now))
        stall = watches.QueueStall("orders", "orders", "no_consumer", replay.number, "acme", 3, now - MINUTE)
        watches.save(tx, now, "orders", {}, [stall])

    world.app.ledger.transact_sync(observe)


@case("maintenance_failing", "incident", 0, None, None, clears=False)
def fail_at_retention(world):
    def record(tx, now):
        tx.many(sql("queue_stop_record"), [("", "retention", "failing", at) for at in (now - 5 * MINUTE, now)])

    world.app.ledger.transact_sync(record)


@case("paused", "warning", 3, "paused")
def pause_the_tenant(world):
    world.app.pause(**scope_options(ACME), reason="moving")


@case("overload", "warning", 2, "limited", None)
def offer_more_than_the_limit(world):
    world.app.limits.set(ACME, concurrency=1)
    world.desk.reserve(1, lease_us=HOUR)
    world.report(WorkerReport(claims=1, attempts=1, busy_us=5 * MINUTE))


@case("concurrency", "warning", 2, "limited")
def fill_the_limit(world):
    world.app.limits.set(ACME, concurrency=1)
    world.desk.reserve(1, lease_us=HOUR)
    world.wait(6 * MINUTE)


@case("rate", "warning", 2, "limited")
def allow_one_attempt_an_hour(world):
    world.app.limits.set(ACME, rate="1/h")
    world.attempt(OK, 1)
    world.wait(6 * MINUTE)


@case("disabled", "warning", 3, "disabled", "disabled")
def disable_the_endpoint_as_staff(world):
    world.app.destinations.disable(world.endpoint, reason="abuse")


@case("held", "warning", 1, "held")
def hold_one_delivery(world):
    world.app.pause(world.deliveries[0], reason="checking")


@case("breaker_open", "warning", 3, "breaker_open", "breaker_open", clears=False)
def open_the_breaker(world):
    world.app.ledger.transact_sync(lambda tx, now: tx.rows(sql("breaker_set"), (world.endpoint, 1, now, now + HOUR, 1)))


@case("throttled", "warning", 3, "blocked", "throttled", clears=False)
def ask_us_to_wait(world):
    gate = Gate(GateKind.DESTINATION, world.endpoint)
    world.app.ledger.transact_sync(lambda tx, now: limit_scopes.block(tx, now, gate, now + HOUR, "http_429"))


@case("failing", "incident", 6, None, "failing missed", clears=False)
def fail_every_request(world):
    world.publish(3)
    world.attempt(BUSY, 6)


@case("slowed", "warning", 3, None, "missed", clears=False)
def slow_the_tenant(world):
    world.attempt(BUSY, 3)
    world.app.ledger.transact_sync(
        lambda tx, now: tx.run(
            sql("failing_work_save"), (world.endpoint, "acme", "webhook", now, now, 3, 0, now, now, "[]")
        )
    )


@case("dead_letters", "incident", 1, None, "missed", clears=False)
def reject_one_event(world):
    world.attempt(OK, 2)
    world.attempt(REFUSED, 1)


@pytest.fixture(params=LEDGERS)
def world(request, tmp_path, monkeypatch):
    with blocked_world(ledger_location(request, tmp_path), tmp_path, monkeypatch) as instance:
        yield instance


def test_every_cause_has_a_case():
    assert CASES.keys() == set(BlockerCode)


@pytest.mark.slow
@pytest.mark.promise("blockers-everywhere")
@pytest.mark.full_except(*(f"sqlite-{code}" for code in BlockerCode), "postgres-sequence_stopped", "postgres-hanging")
@pytest.mark.parametrize(
    "code",
    [pytest.param(code, marks=[pytest.mark.repairs] * (code == "unreachable")) for code in BlockerCode],
    ids=str,
)
def test_cause_appears_on_every_surface_and_its_command_works(world: World, code):
    expected, app, connection = CASES[code], world.app, world.options
    replay = world.start_replay(**expected.setup or {})
    assert app.insight.health().blockers == ()
    expected.stage(world)

    report = app.insight.health()
    (blocker,) = [blocker for blocker in report.blockers if blocker.code == code]
    assert (report.healthy, report.blockers[0]) == (False, blocker)
    assert (blocker.severity, blocker.waiting.count) == (expected.severity, expected.waiting)
    assert code != "hanging" or LOCATION in blocker.summary
    assert "acme" not in repr(app.insight.health(actor=Actor("zoe", Role.VIEWER, tenants=frozenset({"zenith"}))))

    with (
        closing(AsgiServer(Api(app), "127.0.0.1", 0, only=True)) as server,
        Client(server.address, token=world.rig.token("api")) as client,
    ):
        assert client.insight.health() == report
        assert blocker in client.insight.why().blockers

    status = run("status", "--fail", *connection)
    headline = status.out.partition("\n")[0]
    summary = "1 open dead letter" if code == "dead_letters" else blocker.summary
    assert (status.code, summary in headline) == (5, True), status.out
    if not code.is_failure:
        assert blocker.summary in ok("why", *connection).out
        assert blocker.summary in ok("failures", *connection).out
    assert bool(ok("failures", "-o", "json", *connection).json["items"]) or not code.is_failure

    browser = world.rig.browser()
    marker = 'href="/recover?' if code.is_failure else f'data-blocker="{code}"'
    assert marker in browser.get("/").text
    assert ("/tenants/unblock" if code in ("rate", "concurrency") else marker) in browser.get("/failures").text

    (metric,) = [metric for metric in parse_metrics(app.metrics()) if metric["name"] == "redrive_blocked_deliveries"]
    samples = {sample["labels"]["code"]: sample["value"] for sample in metric["samples"]}
    assert samples[code] == expected.waiting

    assert [obstacle.code for obstacle in app.releases.obstacles(replay)] == [*filter(None, [expected.obstacle])]

    customers_view = app.endpoints("acme").blockers(world.endpoint)
    assert [entry.code for entry in customers_view] == (expected.portal or "").split()
    if expected.portal not in (None, "disabled"):
        assert customers_view[-1].message in html.unescape(Visitor(app).get(f"/endpoints/{world.endpoint}").text)

    command = shlex.split(re.findall(r"[:(] ?redrive ([^)]*)", headline.partition(" | ")[2])[-1])
    world.execute(command)
    assert (code not in {blocker.code for blocker in app.insight.health().blockers}) == expected.clears
