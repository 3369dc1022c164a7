"""Newer work does not overtake a replay, and no sequence waits for a replay silently or for ever."""

import shlex
from concurrent.futures import ThreadPoolExecutor

import pytest
from tests.support.cli_rig import ok, run
from tests.support.duties import run_duties
from tests.support.reads_support import BUSY, LEDGERS, OK, REFUSED, ledger_location
from tests.support.replay_rig import replay_rig
from tests.support.waiting import until

from redrive import Permanent, Redrive
from redrive.domain.units import DAY, HOUR, MINUTE
from redrive.ledger.lifecycle import reservations, turns
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.stats.duties import DutyKind
from redrive.operations.recover.recovery import Recovery
from redrive.operations.replays.preview import Selection

pytestmark = pytest.mark.promise("replay-keeps-order")
JOBS = Selection(DeadLetterFilter(handler="job"))


@pytest.fixture(params=LEDGERS)
def rig(request, tmp_path):
    with replay_rig(ledger_location(request, tmp_path)) as rig:
        yield rig


def stopped(rig, **options):
    rig.pass_turns()
    return [blocker for blocker in rig.app.insight.health(**options).blockers if blocker.code == "sequence_stopped"]


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_update_enqueued_during_a_replay_runs_last(rig):
    rig.dead(range(25), sequence="s")
    rig.replay()
    rig.step()
    (first,) = rig.claim()
    rig.enqueue(25, sequence="s")
    rig.harness.end(first, OK)
    assert rig.drain() == list(range(1, 26))


@pytest.mark.slow
@pytest.mark.parametrize("lock", [None, "account"])
@pytest.mark.full_except("postgres-account")
def test_start_takes_the_turn_from_a_newer_delivery(rig, lock):
    rig.dead(range(2), sequence="s", lock=lock)
    rig.enqueue(2, sequence="s", lock=lock)
    rig.pass_turns()
    rig.app.releases.start(rig.replay(start=False))
    assert rig.harness.reserve(10) == []
    assert rig.drain() == [0, 1, 2]


@pytest.mark.slow
@pytest.mark.parametrize("rig", ["postgres"], indirect=True)
def test_start_waits_for_a_worker_that_is_passing_the_turn(rig):
    rig.dead([0], sequence="s")
    rig.enqueue(1, sequence="s")

    def pass_turn(tx, now):
        assert turns.advance(tx, now).unblocked == 1
        start = executor.submit(rig.replay)
        until(lambda: start.done() or tx.rows("SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"))
        return start

    with ThreadPoolExecutor(1) as executor:
        rig.harness.ledger.transact_sync(pass_turn).result()
    assert rig.harness.reserve(10) == []


@pytest.mark.full_except("sqlite")
def test_running_attempt_finishes_and_its_retry_waits(rig):
    rig.dead(range(2), sequence="s")
    rig.enqueue(2, sequence="s")
    (running,) = rig.claim()
    rig.replay()
    assert rig.drain() == []
    rig.harness.end(running, BUSY)
    rig.harness.pass_time(MINUTE)
    assert rig.drain() == [0, 1, 2]


@pytest.mark.parametrize("decision", ["none", "approve", "reject", "expire", "halt-and-expire"])
@pytest.mark.full_except("sqlite-none", "sqlite-expire")
def test_recovery_reserves_before_it_resumes(rig, decision, monkeypatch):
    app, claimed = rig.app, []
    rig.dead(range(2), sequence="s")
    app.pause(handler="job", as_is=True, reason="bug")
    rig.enqueue(2, sequence="s")
    rig.pass_turns()
    app.plans.set_approval_threshold(None if decision == "none" else 1, reason="test")
    lift = Recovery._lift
    monkeypatch.setattr(Recovery, "_lift", lambda *arguments: (lift(*arguments), claimed.extend(rig.claim())))
    plan = rig.app.recover(handler="job", reason="fixed", resume=True).replay.id
    assert claimed == []
    if decision != "none":
        assert [blocker.command.split()[2:4] for blocker in stopped(rig)] == [["approve", plan]]
    if decision in ("approve", "halt-and-expire"):
        app.plans.approve(plan, reason="checked", actor="bob")
        app.releases.start(plan)
    if decision == "halt-and-expire":
        app.releases.halt(plan, reason="wait")
    if decision == "reject":
        app.plans.reject(plan, reason="no", actor="bob")
    if decision.endswith("expire"):
        rig.harness.pass_time(3 * HOUR)
        run_duties(app, DutyKind.REPLAYS)
    assert rig.drain() == ([0, 1, 2] if decision in ("none", "approve") else [2])


@pytest.mark.slow
@pytest.mark.parametrize("on_dead", ["continue", "block"])
@pytest.mark.full_except("sqlite-block", "postgres-continue")
def test_only_a_halted_replay_is_reported_as_stopping_its_sequences(rig, on_dead):
    rig.dead([0], sequence="order:7", tenant="acme", on_dead=on_dead)
    rig.dead(["other"], sequence="idle", tenant="zenith")
    plan = rig.replay()
    rig.enqueue(1, sequence="order:7", tenant="acme")
    for _ in ("reserved", "queued"):
        assert stopped(rig) == rig.app.releases.obstacles(plan) == []
        incidents = {blocker.code for blocker in rig.app.insight.health().blockers if blocker.severity == "incident"}
        assert incidents <= {"dead_letters"}
        rig.step()
    rig.app.releases.halt(plan, reason="wait")
    assert rig.drain(1) == []
    (blocker,), (obstacle,) = stopped(rig), rig.app.releases.obstacles(plan)
    assert (blocker.name, blocker.severity, blocker.waiting.count) == ("order:7", "incident", 1)
    assert all(part in obstacle.text for part in ("order:7", "idle", blocker.command))
    assert [plan in str(own) for own in stopped(rig, tenant="acme")] == [False]
    rig.app.releases.resume(plan, reason="fixed")
    assert [payload for payload in rig.drain() if payload != "other"] == [0, 1]


@pytest.mark.slow
@pytest.mark.parametrize("way", ["end", "discard", "correct", "cancel", "hold", "expire", "fail"])
@pytest.mark.full_except("postgres-end", "sqlite-hold")
def test_sequence_continues_when_its_dead_letter_leaves_the_replay(rig, way):
    app, (dead,) = rig.app, rig.dead([0], sequence="s")
    plan = rig.replay()
    rig.enqueue(1, sequence="s")
    if way in ("cancel", "hold", "expire", "fail"):
        rig.step()
    rig.pass_turns()
    {
        "end": lambda: app.releases.end(plan, reason="test"),
        "discard": lambda: app.cancel(handler="job", dead=True, reason="test"),
        "correct": lambda: app.correct(dead, "corrected", reason="test"),
        "cancel": lambda: app.cancel(dead, reason="test"),
        "hold": lambda: (app.pause(dead, reason="test"), app.releases.halt(plan, reason="test")),
        "expire": lambda: (rig.harness.pass_time(30 * DAY), rig.harness.reap()),
        "fail": lambda: rig.run(REFUSED),
    }[way]()
    assert rig.drain() == (["corrected", 1] if way == "correct" else [1])
    assert rig.harness.ask("SELECT * FROM @order_queue") == []


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_ending_a_replay_leaves_a_blocking_dead_letter_in_place(rig):
    (dead,) = rig.dead([0], sequence="s", on_dead="block")
    rig.enqueue(1, sequence="s")
    rig.app.releases.end(rig.replay(), reason="test")
    assert rig.drain(1) == []
    assert [blocker.delivery for blocker in stopped(rig)] == [dead]


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_two_replays_of_one_sequence_take_turns(rig):
    dead = rig.dead(range(4), sequence="s")
    rig.replay(*dead[1::2])
    rig.replay(*dead[::2])
    rig.enqueue(4, sequence="s")
    assert rig.drain() == [0, 1, 2, 3, 4]


@pytest.mark.full_except("sqlite")
def test_ending_a_replay_keeps_the_reservations_of_its_replacement(rig):
    rig.dead(range(2), sequence="s")
    rig.app.plans.set_approval_threshold(1, reason="test")
    expired = rig.app.recover(handler="job", reason="fixed").replay.id
    rig.enqueue(2, sequence="s")
    rig.harness.pass_time(3 * HOUR)
    rig.app.plans.set_approval_threshold(None, reason="test")
    rig.replay()
    rig.app.releases._step(expired)
    assert rig.drain() == [0, 1, 2]


@pytest.mark.parametrize("is_interrupted", [False, True])
@pytest.mark.full_except("sqlite-True")
def test_large_replay_reserves_and_releases_in_chunks(rig, monkeypatch, is_interrupted):
    def count_reserved():
        for _ in range(3 * is_interrupted):
            run_duties(rig.app, DutyKind.REPLAYS)
        return len(rig.harness.ask("SELECT * FROM @order_queue"))

    monkeypatch.setattr(reservations, "CHUNK_SIZE", 2)
    if is_interrupted:
        monkeypatch.setattr(reservations, "settle", lambda *arguments: None)
    rig.dead(range(5), sequence="s")
    plan = rig.replay()
    assert count_reserved() == 5
    rig.app.releases.end(plan, reason="test")
    assert count_reserved() == 0


@pytest.fixture(params=LEDGERS)
def live(request, tmp_path):
    """An application with real workers, a started replay of job 0, a newer job 1, and the jobs that have run since."""
    url = request.getfixturevalue("database") if request.param == "postgres" else f"sqlite:///{tmp_path}/live.db"
    ran, plan = [], None
    with Redrive(url) as app:

        @app.handler("job")
        async def job(context, payload):
            if plan is None:
                raise Permanent("broken")
            ran.append(payload)

        app.init()
        app.enqueue("job", 0, key=0, sequence="order:7")
        app.run(burst=True)
        plan = app.plans.create(JOBS, reason="fixed", start=True).id
        app.enqueue("job", 1, key=1, sequence="order:7")
        yield app, plan, ran
        assert app.operations.verify().problems == ()


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_halt_names_the_sequences_and_a_command_that_continues_them(live):
    app, plan, ran = live
    env = {"REDRIVE_LEDGER": app.url}
    assert "order:7" in str(ok("replay", "halt", plan, "--reason", "wait", env=env))
    assert "order:7" in str(run("replay", "report", plan, env=env))
    app.run(burst=True)
    ok(*shlex.split(app.insight.health().blockers[0].command)[1:], env=env)
    app.run(burst=True)
    assert ran == [0, 1]
