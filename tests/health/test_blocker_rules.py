"""The health model tells incidents from ordinary waits, at any backlog size and without crossing tenants."""

import shlex

import pytest
from tests.support.blocked_work import blocked_world
from tests.support.cli_rig import ok, run
from tests.support.failing_jobs import ACME, enqueue
from tests.support.hangs import LOCATION, report_hang
from tests.support.reads_support import BUSY, LEDGERS, OK, ledger_location

from redrive.domain.actor import Actor, Role
from redrive.domain.limits import Gate, GateKind
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.units import DAY, HOUR, MINUTE
from redrive.domain.worker_report import EndTally, HandlerTally, TenantTally, WorkerReport
from redrive.errors import NotFound
from redrive.health.why import Insight
from redrive.ledger.limits import limit_scopes
from redrive.ledger.statements import sql
from redrive.ledger.stats import backlog
from redrive.operations.limits.scopes import scope_options

REJECTED = Outcome(OutcomeKind.PERMANENT, Category.REJECTED, error="Permanent")
pytestmark = pytest.mark.full_except("sqlite")


@pytest.fixture(params=LEDGERS)
def world(request, tmp_path, monkeypatch):
    with blocked_world(ledger_location(request, tmp_path), tmp_path, monkeypatch) as instance:
        yield instance


def severities(world, **options):
    return {blocker.code: blocker.severity for blocker in world.app.insight.health(**options).blockers}


def health_url_status(world):
    return world.rig.browser().get("/healthz").json()["status"]


def enqueue_ordered(world, count, prefix, **options):
    return [
        world.app.enqueue("job", {}, key=f"{prefix}{n}", tenant="acme", **options).delivery_id for n in range(count)
    ]


def test_long_blocking_call_is_a_warning_only_if_work_waits_for_it(world):
    leases = world.hang(1, "stalled")
    assert (severities(world), world.app.insight.health().healthy) == ({"hanging": "info"}, True)
    world.app.limits.set(ACME, concurrency=1)
    enqueue(world.rig, 4)
    world.wait(MINUTE)
    report_hang(world.app, leases, "stalled")
    assert severities(world)["hanging"] == "warning"


def test_certain_hang_is_an_incident_without_work_behind_it(world):
    world.hang(1, "hung")
    (blocker,) = world.app.insight.health().blockers
    assert (blocker.severity, blocker.name) == ("incident", "job")
    assert LOCATION in world.app.insight.explain(blocker.delivery).next_step


@pytest.mark.critical
@pytest.mark.slow_except("sqlite")
@pytest.mark.full_except("sqlite", "postgres")  # overrides the file's mark
def test_jobs_that_wait_for_a_hung_jobs_lock_are_counted(world):
    enqueue_ordered(world, 4, "locked", lock="account")
    world.advance_turns()
    leases = world.desk.reserve(4, lease_us=HOUR)
    world.wait(MINUTE)
    report_hang(world.app, leases, "stalled")
    (blocker,) = world.app.insight.health().blockers
    assert (blocker.code, blocker.severity, blocker.waiting.count) == ("hanging", "warning", 3)


def test_tenant_behind_another_tenants_hang_learns_nothing_about_it(world):
    world.publish(2)
    world.hang(10, "hung", tenant="zenith")
    actor = Actor("ada", Role.VIEWER, tenants=frozenset({"acme"}))
    report = world.app.insight.health(actor=actor)
    assert [(blocker.code, blocker.waiting.count) for blocker in report.blockers] == [("hanging", 2)]
    assert report.blockers[0].delivery in world.deliveries
    visible = repr((report, world.app.insight.explain(world.deliveries[0], actor=actor)))
    assert not any(text in visible for text in ("zenith", LOCATION, "job"))


def test_backlog_that_moves_is_healthy_however_old(world):
    enqueue(world.rig, 50)
    world.wait(HOUR)
    world.report(WorkerReport(ends=[EndTally("job", "", "delivered", "ok", 1)]))
    assert (severities(world), world.app.insight.health().healthy) == ({"not_starting": "info"}, True)


def test_queue_behind_long_healthy_jobs_grows_more_severe(world):
    enqueue(world.rig, 12)
    world.desk.reserve(10, lease_us=HOUR)
    for minutes, expected in ((3, None), (2, "warning"), (25, "incident")):
        world.wait(minutes * MINUTE)
        assert severities(world).get("not_starting") == expected


@pytest.mark.slow_except("sqlite")
@pytest.mark.full_except("sqlite", "postgres")
@pytest.mark.parametrize(
    ("served", "turns", "waited_us", "severity"),
    [("zoe", 10, HOUR, "incident"), ("zoe", 1, 0, "incident"), ("zoe", 1, HOUR, "info"), ("acme", 10, HOUR, "info")],
    ids=["overtaken", "alone", "long_round", "draining"],
)
def test_tenant_that_gets_no_turn_is_an_incident_without_a_cause(world, served, turns, waited_us, severity):
    enqueue(world.rig, 3)
    world.wait(4 * MINUTE)
    tenants, handlers = [TenantTally(served, turns, waited_us, waited_us)], [HandlerTally("job", turns, 0, 0, {}, {})]
    world.report(WorkerReport(tenants, ends=[EndTally("job", "", "delivered", "ok", turns)], handlers=handlers))
    assert severities(world) == severities(world, tenant="acme") == {"not_starting": severity}
    assert health_url_status(world) == "ok"


def test_tenant_behind_another_tenants_long_jobs_is_an_incident_unless_it_is_paused(world):
    enqueue(world.rig, 10, tenant="zoe")
    world.desk.reserve(10, lease_us=HOUR)
    enqueue(world.rig, 1)
    world.wait(4 * MINUTE)
    assert [(blocker.tenant, blocker.severity) for blocker in world.app.insight.health().blockers] == [
        ("acme", "incident")
    ]
    world.app.pause(**scope_options(ACME), reason="moving")
    assert severities(world) == {"paused": "warning"}


@pytest.mark.parametrize("code", ["throttled", "breaker_open"])
def test_protection_of_the_teams_own_service_does_not_excuse_stopped_work(world, code):
    def close(tx, now):
        for name in ("billing", world.endpoint):
            if code == "throttled":
                limit_scopes.block(tx, now, Gate(GateKind.DESTINATION, name), now + 3 * MINUTE, "http_429")
            else:
                tx.rows(sql("breaker_set"), (name, 1, now, now + 3 * MINUTE, 1))

    def incidents():
        blockers = world.app.insight.health().blockers
        return [(blocker.code, blocker.name) for blocker in blockers if blocker.severity == "incident"]

    enqueue(world.rig, 2, destination="billing")
    world.publish(2)
    for expected in ([], [(code, "billing")]):
        world.app.ledger.transact_sync(close)
        world.wait(2 * MINUTE)
        assert incidents() == expected
    assert health_url_status(world) == "ok"
    world.wait(2 * MINUTE)
    world.report(WorkerReport(ends=[EndTally("job", "billing", "delivered", "ok", 1)]))
    world.app.ledger.transact_sync(close)
    assert incidents() == []


def test_sequence_whose_turn_is_never_given_is_reported(world):
    enqueue_ordered(world, 2, "a", sequence="a")
    world.wait(5 * MINUTE)
    assert severities(world) == {"not_starting": "incident"}
    world.desk.change("UPDATE @worker SET stopped_at = ?", world.desk.now)
    assert severities(world) == {"no_worker": "incident"}


def test_stopped_sequence_does_not_recover_when_another_succeeds(world):
    head, *_ = enqueue_ordered(world, 18, "a", sequence="a", on_dead="block")
    world.attempt(REJECTED, 1)
    enqueue_ordered(world, 2, "b", sequence="b")
    world.attempt(OK, 2)
    world.wait(2 * DAY)
    (group,) = world.app.failures.list().groups
    assert (group.state, group.blocked, group.can_recover) == ("failing", 17, False)
    assert severities(world) == {"sequence_stopped": "incident", "dead_letters": "incident"}
    assert "'a', with 17" in world.app.insight.why(head).text


@pytest.mark.promise("customer-disable-is-healthy")
def test_customers_own_disable_is_not_an_incident(world):
    world.publish(6)
    world.attempt(BUSY, 6)
    assert severities(world) == {"failing": "incident"}
    world.app.endpoints("acme").disable(world.endpoint)
    assert severities(world) == {"disabled": "info"}
    assert world.app.failures.list().active == 0
    assert 'state="disabled"' not in world.app.metrics()
    world.wait(60 * DAY)
    world.desk.reap()
    assert world.app.operations.status().dead_letters_open.count == 6
    ok("status", "--fail", *world.options)


def test_large_backlog_does_not_hide_an_incident(world, monkeypatch):
    monkeypatch.setattr(backlog, "MAX_SCANNED", 1)
    monkeypatch.setattr(backlog, "_MIN_PER_RANGE", 1)
    enqueue(world.rig, 2)
    world.attempt(REJECTED, 2)
    enqueue_ordered(world, 3, "a", sequence="a", on_dead="block")
    world.attempt(REJECTED, 1)
    for number in range(12):
        world.rig.destination(f"crm{number}", tenant=f"t{number}")
        world.rig.publish(2, tenant=f"t{number}")
    world.publish(1)
    world.expire_secret(world.endpoint)
    enqueue(world.rig, 3, handler="mail", delay_us=DAY)
    enqueue(world.rig, 1, handler="mail", delay_us=MINUTE)
    world.wait(MINUTE)
    report = world.app.insight.health()
    assert not report.complete
    incidents = {blocker.code for blocker in report.blockers if blocker.severity == "incident"}
    assert {"sequence_stopped", "secrets_expired", "unserved"} <= incidents


def test_status_still_fails_against_a_server_without_blockers(world, monkeypatch):
    def missing_route(*arguments, **options):
        raise NotFound("no such route")

    monkeypatch.setattr(Insight, "health", missing_route)
    ok("status", "--fail", *world.options)
    world.app.pause(**scope_options(ACME), reason="moving")
    assert run("status", "--fail", *world.options).code == 5


@pytest.mark.slow
def test_one_tenants_hang_is_shared_only_once_another_tenant_waits(world):
    world.publish(1)
    leases = world.hang(10, "hung")
    assert world.rig.browser("first").get("/healthz").status_code == 200
    enqueue(world.rig, 1, tenant="zenith")
    world.wait(MINUTE)
    report_hang(world.app, leases)
    assert world.rig.browser("second").get("/healthz").status_code == 503
    ok(*world.options, *shlex.split(world.app.insight.health().blockers[0].command)[1:])
    assert [lease.tenant for lease in world.desk.reserve(20)] == ["zenith"]
    assert "incident" not in severities(world).values()


@pytest.mark.slow
def test_command_for_a_stopped_sequence_also_enables_its_destination(world):
    world.publish(3, sequence="a", on_dead="block")
    world.attempt(Outcome(OutcomeKind.PERMANENT, Category.GONE, status=410), 1)
    world.app.destinations.disable(world.endpoint, reason="410")
    assert severities(world).keys() >= {"sequence_stopped", "disabled"}
    run(*world.options, *shlex.split(world.app.insight.health().blockers[0].command)[1:], "--yes")
    world.step_replays()
    assert severities(world) == {}


@pytest.mark.slow
def test_command_for_an_automatically_disabled_destination_keeps_the_order(world):
    world.publish(3, sequence="a")
    world.attempt(Outcome(OutcomeKind.PERMANENT, Category.GONE, status=410), 1)
    world.app.destinations.disable(world.endpoint, reason="410")
    world.desk.change("UPDATE @destination SET probe_at = ?", world.desk.now + HOUR)
    blocker = next(blocker for blocker in world.app.insight.health().blockers if blocker.code != "dead_letters")
    ok(*world.options, *shlex.split(blocker.command)[1:], "--yes")
    world.step_replays()
    world.attempt(OK, 1)
    assert world.app.operations.show(world.deliveries[0]).disposition == "delivered"
