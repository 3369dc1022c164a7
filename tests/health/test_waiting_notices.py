"""Work that waits without failing reaches the alert receiver, and ordinary waits do not."""

import cProfile
import pstats
import re
import shlex
from dataclasses import replace

import pytest
from tests.support.blocked_work import blocked_world
from tests.support.cli_rig import ok, run
from tests.support.duties import run_duties
from tests.support.failing_jobs import ACME, BUG, RETRIES, enqueue, work
from tests.support.policies import full_policy
from tests.support.reads_support import BUSY, LEDGERS, OK, REFUSED, ledger_location

from redrive import Redrive, Retry, Snooze
from redrive.domain.limits import Gate, GateKind, Rate
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.domain.worker_report import WorkerReport
from redrive.health.status_report import read_status
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.stats import backlog, load
from redrive.ledger.stats.duties import DutyKind
from redrive.operations.limits.scopes import scope_options
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection
from redrive.worker.outcomes import outcome_of

pytestmark = pytest.mark.slow
JOB, EACH_TENANT = Gate(GateKind.HANDLER, "job"), Gate(GateKind.TENANT, "*")
TWO_DAYS = full_policy(RETRIES, max_age=2 * DAY)
REJECTED = Outcome(OutcomeKind.PERMANENT, Category.REJECTED, error="Permanent")
WAITS = {
    "snooze": outcome_of(Snooze("6h")),
    "retry": outcome_of(Retry(after="1h")),
    "header": replace(BUSY, retry_after_us=HOUR),
}


@pytest.fixture(params=LEDGERS)
def world(request, tmp_path, monkeypatch):
    with (
        blocked_world(ledger_location(request, tmp_path), tmp_path, monkeypatch) as instance,
        Redrive(instance.desk.url, environment="test", clock=instance.desk.clock, alerts="page") as instance.pager,
    ):
        instance.notices = []
        instance.pager.handler("page")(lambda context, notice: instance.notices.append(notice))
        yield instance


def notices_after(world, us):
    """Let time pass while the running attempts keep their leases, and return the new notices."""
    for step_us in (us, 40 * SECOND):
        world.wait(step_us)
        world.desk.change("UPDATE @delivery_state SET leased_until = ? WHERE disposition = 1", world.desk.now + HOUR)
        run_duties(world.pager, DutyKind.ALERTS)
    notices, world.notices[:] = list(world.notices), []
    return notices


def named(notices):
    return [(notice["code"], entry["code"], entry["name"]) for notice in notices for entry in notice["blockers"]]


def severities(world):
    return {blocker.code: blocker.severity for blocker in world.app.insight.health().blockers}


def health_url_status(world):
    return world.rig.browser().get("/healthz").json()["status"]


def hide_in_a_crowd(world, monkeypatch, tenant_count=300):
    """Fill the sample with other tenants' scheduled jobs, and give a paused tenant the oldest due job."""
    monkeypatch.setattr(backlog, "MAX_SCANNED", 20)
    monkeypatch.setattr(backlog, "_MAX_SCANS", 1)
    for number in range(tenant_count):
        enqueue(world.rig, 1, tenant=f"t{number}", delay_us=30 * DAY)
    world.app.pause(tenant="frozen", as_is=True, reason="unpaid")
    enqueue(world.rig, 30, tenant="frozen")
    world.wait(SECOND)


# --- inherited concurrency limits


@pytest.mark.promise("inherited-limit-stops-work")
@pytest.mark.parametrize("scope", ["tenant", "handler", "crowd"])
@pytest.mark.full_except("sqlite-tenant", "sqlite-handler", "postgres-crowd")
def test_full_inherited_limit_that_starts_nothing_becomes_an_incident(world, monkeypatch, scope):
    if scope == "crowd":
        hide_in_a_crowd(world, monkeypatch)
    world.app.limits.set(Gate.for_tenant("*", handler="job") if scope == "handler" else EACH_TENANT, concurrency=2)
    enqueue(world.rig, 3)
    leases = world.desk.reserve(3, lease_us=HOUR)
    assert notices_after(world, 6 * MINUTE) == []
    assert (severities(world)["concurrency"], run("status", "--fail", *world.options).code) == ("warning", 5)
    (notice,) = notices_after(world, 25 * MINUTE)
    assert (named([notice]), "acme" in notice["summary"]) == ([("concurrency", "concurrency", "acme")], True)
    assert health_url_status(world) == "ok"
    ok(*shlex.split(notice["command"])[1:], *world.options)
    for lease in (*leases, *world.desk.reserve(1)):
        world.desk.end(lease, OK)
    assert [notice["status"] for notice in notices_after(world, MINUTE) + notices_after(world, HOUR)] == ["resolved"]


@pytest.mark.promise("inherited-limit-stops-work")
@pytest.mark.full_except("sqlite")
def test_queue_that_moves_under_an_inherited_limit_is_quiet(world):
    world.app.limits.set(EACH_TENANT, concurrency=1)
    enqueue(world.rig, 20)
    for _ in range(9):
        (lease,) = world.desk.reserve(2, lease_us=HOUR)
        assert notices_after(world, 4 * MINUTE) == []
        world.desk.end(lease, OK)


@pytest.mark.promise("inherited-limit-stops-work")
@pytest.mark.parametrize("gate", [EACH_TENANT, Gate(GateKind.DESTINATION, "*")], ids=["tenant", "destination"])
@pytest.mark.full_except("sqlite-tenant")
def test_slow_endpoint_that_fills_an_inherited_limit_appears_only_in_the_digest(world, gate):
    world.app.limits.set(gate, concurrency=1)
    world.publish(3)
    world.desk.reserve(3, lease_us=HOUR)
    ((left_us,),) = world.desk.ask("SELECT min(deadline_at) - ? FROM @delivery_state", world.desk.now)
    assert notices_after(world, HOUR) == []
    (digest,) = notices_after(world, left_us * 3 // 4)
    assert [entry[:2] for entry in named([digest])] == [("digest", "concurrency")]


# --- long waits


def pause(gate, **options):
    return lambda world: world.app.pause(**scope_options(gate), reason="moving", **options)


def hold(world):
    world.app.pause(
        world.app.enqueue("job", {}, key="held", tenant="acme", policy=TWO_DAYS).delivery_id, reason="checking"
    )


def limit_rate(gate):
    def stage(world):
        world.app.limits.set(gate, rate="1/10d")
        world.desk.end(*world.desk.reserve(1), OK)

    return stage


CAUSES = {
    "tenant": (pause(ACME, age="run"), "paused", "acme"),
    "handler": (pause(JOB, age="run"), "paused", "job"),
    "all": (pause(Gate(GateKind.ALL), age="run"), "paused", ""),
    "inherited": (limit_rate(EACH_TENANT), "rate", "acme"),
    "named": (limit_rate(JOB), "rate", "job"),
    "hold": (hold, "held", "acme"),
}


def stage_cause(world, cause):
    stage, code, name = CAUSES[cause]
    if cause != "hold":
        enqueue(world.rig, 2, policy=TWO_DAYS)
    stage(world)
    return code, name


@pytest.mark.promise("long-waits-reported")
@pytest.mark.parametrize("cause", [cause for cause in CAUSES if cause != "hold"])
@pytest.mark.full_except("sqlite-tenant", "sqlite-inherited", "postgres-inherited")
def test_long_wait_is_in_the_digest_and_is_announced_once_at_half_of_max_age(world, cause):
    code, name = stage_cause(world, cause)
    assert notices_after(world, 11 * HOUR) == []
    (digest,) = notices_after(world, HOUR)
    assert named([digest]) == [("digest", code, name)]
    assert notices_after(world, 11 * HOUR) == []
    (notice,) = notices_after(world, HOUR)
    assert (named([notice]), "max_age" in notice["summary"]) == ([(code, code, name)], True)
    assert (notices_after(world, 6 * HOUR), health_url_status(world)) == ([], "ok")
    assert notice["command"] == digest["blockers"][0]["command"]
    if cause != "inherited":  # that command doubles the rate
        ok(*shlex.split(notice["command"])[1:], *world.options)
        work(world.rig, OK)
        assert [notice["status"] for notice in notices_after(world, MINUTE)] == ["resolved"]


@pytest.mark.promise("long-waits-reported")
@pytest.mark.parametrize("cause", ["tenant", "inherited", "hold"])
@pytest.mark.full_except("sqlite-hold", "postgres-inherited")
def test_large_backlog_does_not_hide_a_long_wait(world, monkeypatch, cause):
    hide_in_a_crowd(world, monkeypatch)
    code, name = stage_cause(world, cause)
    assert set(named(notices_after(world, 12 * HOUR))) == {("digest", "paused", "frozen"), ("digest", code, name)}
    ageing = [] if cause == "hold" else [(code, code, name)]
    assert named(notices_after(world, 12 * HOUR)) == ageing


@pytest.mark.promise("long-waits-reported")
@pytest.mark.full_except("sqlite")
def test_pause_is_not_announced_if_it_stops_ageing_holds_nothing_due_or_is_brief(world):
    for tenant, options in (("frozen", {}), ("idle", {"age": "run"})):
        pause(Gate(GateKind.TENANT, tenant), **options)(world)
    enqueue(world.rig, 1, tenant="frozen", policy=TWO_DAYS)
    enqueue(world.rig, 1, tenant="idle", delay_us=30 * DAY)
    work(world.rig, outcome_of(Snooze("30h")), 1, policy=TWO_DAYS)
    assert named(notices_after(world, 29 * HOUR)) == [("digest", "paused", "frozen")]
    pause(ACME)(world)
    assert notices_after(world, 2 * HOUR) == []


@pytest.mark.promise("long-waits-reported")
@pytest.mark.parametrize("key", ["sequence", "lock"])
@pytest.mark.full_except("sqlite-sequence")
def test_job_that_waits_long_for_its_turn_is_in_the_digest(world, key):
    for number in range(2):
        world.app.enqueue("job", {}, key=number, tenant="acme", **{key: "ledger"})
    world.advance_turns()
    (lease,) = world.desk.reserve(2, lease_us=HOUR)
    if key == "sequence":
        world.desk.end(lease, outcome_of(Snooze("20h")))
        world.advance_turns()
    assert notices_after(world, 11 * HOUR) == []
    assert named(notices_after(world, HOUR)) == [("digest", "not_starting", "job")]


@pytest.mark.promise("long-waits-reported")
@pytest.mark.full_except("sqlite")
def test_digest_buries_neither_the_newest_failure_nor_a_pause(world):
    stage_cause(world, "tenant")
    work(world.rig, replace(REJECTED, error="Payout"), 1, tenant="zenith")
    for number in range(25):
        world.wait(MINUTE)
        work(world.rig, replace(REJECTED, error=f"Bug{number}"), 3, tenant="zenith")
    world.wait(12 * HOUR)
    work(world.rig, replace(REJECTED, error="Payout"), 1, tenant="zenith")
    (digest,) = [notice for notice in notices_after(world, MINUTE) if notice["code"] == "digest"]
    first, second, third = digest["blockers"][:3]
    assert ("Payout" in first["summary"], second["code"], "Bug24" in third["summary"]) == (True, "paused", True)


# --- replays


def start_replay(world, count, *, canary, rate="10/s"):
    for number in range(count):
        work(world.rig, REJECTED, 1, tenant=f"t{number % 5}")
    everything = Selection(DeadLetterFilter(handler="job"))
    world.app.dead_letters.acknowledge(everything, reason="known")
    return world.app.plans.create(everything, reason="fixed", pacing=Pacing(Rate.parse(rate), canary), start=True).id


def stall_notices(world, us):
    return [notice for notice in notices_after(world, us) if notice["code"] == "replay_halted"]


def run_replay(world, outcomes):
    """Run a replay for as long as it releases anything. Attempts have the ``outcomes``, and then succeed."""
    remaining, attempts = iter(outcomes), 0
    while True:
        world.step_replays()
        if not (leases := world.desk.reserve(100)):
            return attempts
        world.desk.end_all([world.desk.closing(lease, next(remaining, OK)) for lease in leases])
        attempts += len(leases)


@pytest.mark.promise("replay-never-stalls-silently")
@pytest.mark.parametrize(("wait", "rate"), [("snooze", "1/s"), ("retry", "10/s"), ("header", "10/s")])
@pytest.mark.full_except("sqlite-snooze-1/s", "postgres-retry-10/s")
def test_canary_that_asks_to_wait_does_not_stop_the_others(world, wait, rate):
    replay = start_replay(world, 12, canary=3, rate=rate)
    assert run_replay(world, [WAITS[wait]]) == 12
    assert world.app.plans.show(replay).delivered == 11
    assert notices_after(world, 5 * MINUTE) == []


@pytest.mark.promise("replay-never-stalls-silently")
@pytest.mark.parametrize("wait", ["snooze", "retry"])
@pytest.mark.full_except("sqlite-snooze", "postgres-snooze")
def test_replay_whose_canaries_all_wait_stops_and_is_an_incident_everywhere(world, wait):
    replay = start_replay(world, 12, canary=3)
    assert run_replay(world, [WAITS[wait]] * 12) == 6
    assert notices_after(world, MINUTE) == []
    (notice,) = stall_notices(world, 3 * MINUTE)
    assert (replay in notice["summary"], notice["blockers"][0]["waiting"]["count"]) == (True, 6)
    summary, unsent = notice["blockers"][0]["summary"], world.app.operations.dead_letters().items[0].delivery
    for words in (["status"], ["why"], ["why", "--handler", "job"]):
        assert summary in ok(*words, *world.options).out, words
    explanation = world.app.insight.why(unsent).text  # which a tenant may read, so it names no other delivery
    assert (f"redrive show {replay}" in explanation, set(re.findall(r"dlv_\w+", explanation)) - {unsent}) == (
        True,
        set(),
    )
    assert [obstacle.code for obstacle in world.app.releases.obstacles(replay)] == ["replay_halted"]
    assert "finishing at" not in world.rig.browser().get(f"/redrives/{replay}").text
    assert health_url_status(world) == "ok"
    ok(*shlex.split(notice["command"])[1:], *world.options)

    world.wait(6 * HOUR)
    assert run_replay(world, []) == 12
    assert [notice["status"] for notice in stall_notices(world, MINUTE)] == ["resolved"]


@pytest.mark.promise("replay-never-stalls-silently")
@pytest.mark.parametrize("gate", [JOB, Gate(GateKind.ALL), Gate(GateKind.TENANT, "t0")], ids=["handler", "all", "one"])
@pytest.mark.full_except("sqlite-handler", "sqlite-one")
def test_stalled_replay_is_excused_only_by_a_pause_of_the_work_that_it_waits_for(world, gate):
    start_replay(world, 20, canary=3)
    pause(gate)(world)
    run_replay(world, [WAITS["snooze"]] * 20)
    assert len(stall_notices(world, HOUR)) == (gate.kind is GateKind.TENANT)


@pytest.mark.promise("replay-never-stalls-silently")
@pytest.mark.full_except("sqlite")
def test_replay_may_wait_half_an_hour_for_running_canaries(world):
    start_replay(world, 6, canary=2)
    world.step_replays()
    world.desk.reserve(2, lease_us=HOUR)
    assert (len(stall_notices(world, 25 * MINUTE)), len(stall_notices(world, 5 * MINUTE))) == (0, 1)


@pytest.mark.promise("replay-never-stalls-silently")
@pytest.mark.full_except("sqlite")
def test_replay_that_waits_for_its_only_customers_endpoint_appears_only_in_the_digest(world):
    world.publish(4)
    world.attempt(REFUSED, 4)
    selection = Selection(deliveries=tuple(world.deliveries))
    world.app.plans.create(selection, reason="fixed", pacing=Pacing(canary=1), start=True)
    run_replay(world, [WAITS["snooze"]] * 4)
    assert (notices_after(world, HOUR), severities(world)["replay_halted"]) == ([], "warning")


@pytest.mark.promise("replay-never-stalls-silently")
@pytest.mark.full_except("sqlite")
def test_shared_replay_with_only_one_throttled_endpoint_left_appears_only_in_the_digest(world):
    world.publish(6)
    world.attempt(REFUSED, 6)
    work(world.rig, REJECTED, 2, tenant="zenith")
    everything = Selection(DeadLetterFilter())
    world.app.dead_letters.acknowledge(everything, reason="known")
    replay = world.app.plans.create(everything, reason="fixed", pacing=Pacing(canary=1), start=True).id
    run_replay(world, [WAITS["header"]])
    assert world.app.plans.show(replay).delivered == 2
    assert (notices_after(world, 40 * MINUTE), severities(world)["replay_halted"]) == ([], "warning")


# --- output and cost


@pytest.mark.parametrize("scope", [("--handler", "job"), ()], ids=["handler", "all"])
@pytest.mark.full_except("sqlite-handler")
def test_why_gives_one_command_for_dead_letters(world, scope):
    work(world.rig, BUG, 2, policy=replace(RETRIES, max_attempts=1))
    text = ok("why", *scope, *world.options).out
    assert (text.count("also:"), " recover --handler job" in text) == (1, True), text
    assert [reason["code"] for reason in ok("why", *scope, "-o", "json", *world.options).json["also"]] == ["dead"]


@pytest.mark.promise("survey-linear")
@pytest.mark.parametrize("limit", [{"rate": "1/h"}, {"rate": "1/d", "concurrency": 1}], ids=["rate", "both"])
@pytest.mark.full_except("sqlite-rate")
def test_cost_of_status_is_linear_in_overloaded_tenants(world, limit):
    def count_calls(tenants):
        for number in tenants:
            world.app.limits.set(Gate(GateKind.TENANT, f"t{number}"), **limit)
            enqueue(world.rig, 3, tenant=f"t{number}")
        world.report(WorkerReport(claims=1, attempts=1, busy_us=SECOND))
        profile, read = cProfile.Profile(), world.app.ledger.read_sync
        with pytest.MonkeyPatch.context() as patch:  # the query may run in another thread
            patch.setattr(world.app.ledger, "read_sync", lambda query: read(lambda tx: profile.runcall(query, tx)))
            view, _, _ = read_status(world.app.ledger, 10)
        assert len(view.overloads) >= tenants.stop
        statistics = pstats.Stats(profile)
        calls = {name: counts[1] for (_, _, name), counts in statistics.stats.items()}
        assert calls[load.limited_overloads.__name__] == 1
        return statistics.total_calls

    assert 4 * count_calls(range(30)) > count_calls(range(30, 120))
