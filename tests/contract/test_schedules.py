"""Schedules on every ledger: each due time is decided once, whoever looks, and has its row."""

from __future__ import annotations

import random
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import takewhile
from typing import Any

import pytest
from tests.contract.reads_support import LEDGERS, OK, POLICY, REFUSED, Desk, place

from redrive.domain.actor import Actor, Role
from redrive.domain.delivery import NewDelivery
from redrive.domain.gates import Gate, GateKind
from redrive.domain.identity import to_text
from redrive.domain.schedule import Schedule, instant
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.errors import Conflict, EnvironmentMismatch, Forbidden, InvalidInput, NotFound
from redrive.ledger.integrity.clock_repair import repair_clock
from redrive.ledger.integrity.verify import verify
from redrive.ledger.maintenance.purge import purge
from redrive.ledger.opening import open_ledger
from redrive.ledger.statements import texts
from redrive.ledger.stats import gauges
from redrive.ledger.tables.retention import RetentionRules
from redrive.ledger.tables.schedules import next_at
from redrive.operations.pausing import Pausing
from redrive.scheduling.definition import build
from redrive.scheduling.scheduler import Scheduler
from redrive.scheduling.schedules import Schedules

HOURLY = build("report", cron="0 * * * *", handler="job")
"""The desk begins at 08:00:00Z."""
FORMS = (("0 * * * *", "latest"), ("*/20 * * * *", "all"), ("30 1,13 * * *", "skip"))
KEPT = replace(POLICY, max_age=3650 * DAY)
"""What waits does not expire."""
SWEEPS = (("sweep", 1), ("cleanup", 1))


class Office(Desk):
    """A desk whose worker has schedules."""

    def deliver(self, schedule: Schedule, due: int) -> NewDelivery:
        return self.item(f"{schedule.name}:{instant(due)}", handler=schedule.handler, available_at=due, policy=KEPT)

    def scheduler(self, *known: Schedule, worker: int | None = None, ledger: Any = None) -> Scheduler:
        number = self.worker if worker is None else worker
        return Scheduler(ledger or self.ledger, known, self.deliver, lambda: number)

    def tick(self, *known: Schedule, worker: int | None = None) -> None:
        self.scheduler(*known, worker=worker).tick(threading.Event())

    def rows(self) -> list[str]:
        """What was decided, as ``09:00 run``."""
        found = self.ask("SELECT due_at, decision FROM @job_occurrence ORDER BY schedule, due_at")
        return [f"{datetime.fromtimestamp(at / 1e6, UTC):%H:%M} {decision}" for at, decision in found]

    def work(self) -> int:
        """Do all that may start; how much that was."""
        leases = self.reserve(100)
        for lease in leases:
            self.end(lease, OK)
        return len(leases)


@pytest.fixture(params=LEDGERS)
def desk(request: pytest.FixtureRequest, tmp_path: Any) -> Iterator[Office]:
    office = Office(place(request, tmp_path))
    try:
        yield office
        report = verify(office.ledger)
        assert report.ok, report.problems
    finally:
        office.close()


@pytest.mark.promise("schedule-once")
def test_each_due_time_is_one_delivery_named_by_its_nominal_instant(desk: Office) -> None:
    desk.tick(HOURLY)
    assert desk.rows() == [], "nothing is due that came before the schedule"
    for _ in range(3):
        desk.pass_time(HOUR)
        for _ in range(2):
            desk.tick(HOURLY)
        assert desk.work() == 1
    assert desk.rows() == ["09:00 run", "10:00 run", "11:00 run"]
    keys = [key for (key,) in desk.ask("SELECT key FROM @delivery ORDER BY seq")]
    assert keys == [f"report:2027-01-15T{hour:02}:00Z" for hour in (9, 10, 11)]


@pytest.mark.promise("schedule-once")
@pytest.mark.full_except("sqlite")
def test_any_number_of_schedulers_at_once_make_one_delivery(desk: Office) -> None:
    known = [build(f"s{n}", every="1m", handler="job", overlap="allow", catch_up="all") for n in range(3)]
    desk.tick(*known)
    ledgers = [open_ledger(desk.url, "test", desk.clock) for _ in range(4)]
    try:
        with ThreadPoolExecutor(4) as pool:
            for _ in range(5):
                desk.pass_time(2 * MINUTE)
                looks = [pool.submit(desk.scheduler(*known, ledger=one).tick, threading.Event()) for one in ledgers]
                for look in looks:
                    look.result()
    finally:
        for ledger in ledgers:
            ledger.close()
    assert desk.ask("SELECT count(*), count(DISTINCT seq) FROM @job_occurrence WHERE decision = 'run'") == [(30, 30)]
    assert desk.ask("SELECT count(*), sum(duplicates) FROM @delivery LEFT JOIN @repeat_count USING (seq)") in (
        [(30, None)],
        [(30, 0)],
    )


@pytest.mark.promise("schedule-edit")
def test_an_edit_never_runs_the_past_and_says_so(desk: Office) -> None:
    desk.tick(HOURLY)
    desk.pass_time(2 * HOUR + MINUTE)
    often = build("report", every="10m", handler="job")
    desk.tick(often)
    desk.tick(often)
    assert desk.rows() == ["09:00 edited", "10:00 edited"]
    desk.pass_time(10 * MINUTE)
    desk.tick(often)
    assert desk.rows()[2:] == ["10:10 run"]


@pytest.mark.promise("schedule-edit")
@pytest.mark.parametrize(
    ("routes", "life", "before"),
    [
        ('[["job",1]]', HOUR, "edited"),
        ('[["other",1],["webhook",1]]', HOUR, "superseded"),
        ('[["job",1]]', SECOND, "superseded"),
    ],
    ids=["its application", "another application", "a worker that had hardly begun"],
)
@pytest.mark.full_except("sqlite")
def test_a_schedule_that_is_put_back_does_not_run_what_was_due_without_it(
    desk: Office, routes: str, life: int, before: str
) -> None:
    stop = "UPDATE @worker SET stopped_at = ?, seen_at = ? WHERE worker = ?"
    desk.tick(HOURLY)
    desk.change(stop, desk.now, desk.now, desk.worker)
    desk.pass_time(3 * HOUR + MINUTE - life)
    without = desk.register("w2", routes)
    desk.pass_time(life)
    desk.change(stop, desk.now, desk.now, without)
    desk.tick(HOURLY, worker=desk.register("w3"))
    ran = [] if before == "edited" else ["11:00 run"]
    assert desk.rows() == ["09:00 " + before, "10:00 " + before, *(ran or ["11:00 edited"])]
    assert desk.work() == len(ran)
    desk.pass_time(HOUR)
    desk.tick(HOURLY, worker=desk.register("w4"))
    assert desk.rows()[3:] == ["12:00 run"]


@pytest.mark.promise("schedule-edit", "schedule-pause")
@pytest.mark.parametrize("is_back", [True, False], ids=["put back, then resumed", "resumed, then put back"])
@pytest.mark.full_except("sqlite")
def test_nor_does_it_after_a_pause(desk: Office, is_back: bool) -> None:
    stop = "UPDATE @worker SET stopped_at = ?, seen_at = ? WHERE worker = ?"
    known = Schedules(desk.ledger, {"report": HOURLY})
    desk.tick(HOURLY)
    desk.change(stop, desk.now, desk.now, desk.worker)
    without = desk.register("w2", '[["job",1]]')
    desk.pass_time(4 * HOUR + 30 * MINUTE)
    known.pause("report", reason="audit")
    desk.pass_time(HOUR)
    desk.change(stop, desk.now, desk.now, without)
    back = desk.register("w3")
    if is_back:
        desk.tick(HOURLY, worker=back)
    known.resume("report")
    desk.tick(HOURLY, worker=back)
    assert (len(desk.rows()), desk.work()) == (5, 0)


@pytest.mark.promise("schedule-edit")
@pytest.mark.parametrize("own", ['["invoice",1],', ""], ids=["with a handler of its own", "with cleanup alone"])
def test_another_application_that_cleans_up_too_does_not_count_as_its_own_without_the_schedule(
    desk: Office, own: str
) -> None:
    others = '["cleanup",1],["sweep",1],["webhook",1]]'
    nightly = build("nightly", cron="0 * * * *", handler="sweep")
    before, beside = desk.register("a1", f"[{own}{others}"), desk.register("b1", f"[{others}")
    desk.tick(nightly, worker=before)
    desk.pass_time(HOUR - 30 * SECOND)
    desk.change("UPDATE @worker SET stopped_at = ?, seen_at = ? WHERE worker = ?", desk.now, desk.now, before)
    desk.pass_time(70 * SECOND)
    desk.change("UPDATE @worker SET seen_at = ? WHERE worker = ?", desk.now, beside)
    desk.tick(nightly, worker=desk.register("a2", f"[{own}{others}"))
    assert desk.rows() == ["09:00 run"]


def test_o20_while_a_deploy_goes_on_the_youngest_live_worker_says_when(desk: Office) -> None:
    often = build("report", every="10m", handler="job", overlap="allow")
    younger = desk.register("w2")
    timing = "SELECT timing, worker FROM @job_schedule"
    desk.tick(HOURLY)
    desk.tick(often, worker=younger)
    for known, worker in ((HOURLY, desk.worker), (often, younger), (HOURLY, desk.worker)):
        desk.tick(known, worker=worker)
        assert desk.ask(timing) == [("every 10m", younger)]
    youngest = desk.register("w3")
    desk.tick(often, worker=youngest)
    desk.change("UPDATE @worker SET stopped_at = seen_at WHERE worker = ?", youngest)
    desk.tick(HOURLY)
    assert desk.ask(timing) == [("every 10m", youngest)], "others that say the same have time to take its place"
    desk.tick(often, worker=younger)
    assert desk.ask(timing) == [("every 10m", younger)]
    desk.pass_time(5 * MINUTE)
    desk.tick(HOURLY)
    assert desk.ask(timing) == [("0 * * * *", desk.worker)], "nobody is left who says otherwise"


@pytest.mark.promise("schedule-catch-up")
@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({}, {"outside_window": 276, "superseded": 1440, "run": 1}),
        ({"catch_up": "all", "overlap": "allow", "window": "5h"}, {"outside_window": 1416, "run": 301}),
        ({"catch_up": "skip"}, {"outside_window": 1715, "superseded": 1, "run": 1}),
    ],
    ids=["latest", "all", "skip"],
)
@pytest.mark.full_except("postgres-latest", "sqlite-skip")
def test_after_an_outage_every_due_time_has_its_row(desk: Office, options: Any, expected: dict[str, int]) -> None:
    minutely = build("report", cron="* * * * *", handler="job", **options)
    desk.tick(minutely)
    desk.pass_time(DAY + 277 * MINUTE)
    desk.tick(minutely)
    assert dict(desk.ask("SELECT decision, count(*) FROM @job_occurrence GROUP BY decision")) == expected
    assert desk.work() == min(expected["run"], 100)


@pytest.mark.promise("schedule-overlap")
def test_what_is_due_while_a_run_goes_on_waits_for_its_end(desk: Office) -> None:
    desk.tick(HOURLY)
    desk.pass_time(HOUR)
    desk.tick(HOURLY)
    (lease,) = desk.reserve(1, DAY)
    desk.pass_time(2 * HOUR)
    desk.tick(HOURLY)
    assert "11:00 run" not in desk.rows()
    desk.end(lease, OK)
    desk.tick(HOURLY)
    assert desk.rows() == ["09:00 run", "10:00 superseded", "11:00 run"]


@pytest.mark.promise("schedule-overlap")
@pytest.mark.parametrize(("overlap", "decided"), [("skip", "overlap_skipped"), ("allow", "run")])
def test_what_is_due_while_a_run_goes_on_is_skipped_or_runs_beside_it(desk: Office, overlap: str, decided: str) -> None:
    hourly = build("report", cron="0 * * * *", handler="job", overlap=overlap)
    desk.tick(hourly)
    desk.pass_time(HOUR)
    desk.tick(hourly)
    (lease,) = desk.reserve(1, DAY)
    desk.pass_time(HOUR)
    desk.tick(hourly)
    assert desk.rows() == ["09:00 run", f"10:00 {decided}"]
    desk.end(lease, OK)
    desk.pass_time(HOUR)
    desk.tick(hourly)
    assert desk.rows()[2:] == ["11:00 run"]


@pytest.mark.promise("schedule-overlap")
def test_a_run_that_began_a_sweep_goes_on_until_the_sweep_is_done(desk: Office) -> None:
    whole = desk.deliver
    desk.deliver = lambda *due: whole(*due)._replace(destination="notes")  # type: ignore[method-assign]
    hourly = build("notes", cron="0 * * * *", handler="sweep")
    desk.tick(hourly)
    desk.pass_time(HOUR)
    desk.tick(hourly)
    (run,) = desk.reserve(routes=SWEEPS)
    desk.enqueue("partition", handler="cleanup", destination="notes", policy=KEPT)
    desk.enqueue("another policy's", handler="cleanup", destination="files", policy=KEPT)
    desk.enqueue("a reminder that is no part of it", destination="notes", delay_us=30 * DAY, policy=KEPT)
    desk.end(run, OK)
    desk.pass_time(HOUR + 2 * MINUTE)
    desk.tick(hourly)
    (shown,) = Schedules(desk.ledger, {}).list()
    assert (desk.rows(), shown.running, shown.trouble(desk.now)) == (["09:00 run"], True, None)
    for lease in desk.reserve(2, routes=SWEEPS):
        if lease.destination == "notes":
            desk.end(lease, OK)
    desk.tick(hourly)
    assert desk.rows() == ["09:00 run", "10:00 run"]


@pytest.mark.promise("schedule-overlap")
@pytest.mark.parametrize("held", [False, True], ids=["paused", "held"])
@pytest.mark.full_except("sqlite")
def test_a_tenant_that_has_to_wait_keeps_back_no_sweep_of_the_others(desk: Office, held: bool) -> None:
    whole = desk.deliver
    desk.deliver = lambda *due: whole(*due)._replace(destination="notes")  # type: ignore[method-assign]
    hourly = build("notes", cron="0 * * * *", handler="sweep")
    desk.tick(hourly)
    desk.pass_time(HOUR)
    desk.tick(hourly)
    (run,) = desk.reserve(routes=SWEEPS)
    for tenant in ("beta", "gamma"):
        desk.enqueue("partition", handler="cleanup", destination="notes", tenant=tenant, policy=KEPT)
    desk.end(run, OK)
    (lease,) = desk.reserve(1, DAY, SWEEPS)
    ((waits, tenant),) = desk.ask(
        "SELECT d.delivery_id, d.tenant FROM @delivery d JOIN @delivery_state s USING (seq) WHERE s.disposition = 0"
    )
    if held:
        Pausing(desk.ledger).hold(to_text("dlv", bytes(waits)), reason="audit")
    else:
        Pausing(desk.ledger).pause(Gate(GateKind.TENANT, tenant), reason="audit")
    desk.pass_time(HOUR)
    desk.tick(hourly)
    assert desk.rows() == ["09:00 run"], "what has begun goes on"
    desk.end(lease, OK)
    desk.tick(hourly)
    assert desk.rows() == ["09:00 run", "10:00 run"]


def test_jitter_moves_the_start_and_not_the_due_time(desk: Office) -> None:
    spread = build("report", cron="0 * * * *", handler="job", jitter="10m")
    desk.tick(spread)
    for _ in range(4):
        desk.pass_time(HOUR - desk.now % HOUR)
        desk.tick(spread)
        assert desk.work() == 0, "it is due, and begins later"
        desk.pass_time(10 * MINUTE)
        assert desk.work() == 1
    assert desk.rows() == ["09:00 run", "10:00 run", "11:00 run", "12:00 run"]
    moved = desk.ask("SELECT s.available_at - o.due_at FROM @job_occurrence o JOIN @delivery_state s USING (seq)")
    assert all(0 < late < 10 * MINUTE for (late,) in moved)
    assert len(set(moved)) == 4


def test_one_bad_schedule_keeps_no_other(desk: Office) -> None:
    bad, good = build("a", cron="0 * * * *", handler="job"), build("b", cron="0 * * * *", handler="job")
    desk.tick(bad, good)
    desk.pass_time(HOUR)
    whole = desk.deliver

    def deliver(schedule: Schedule, due: int) -> NewDelivery:
        if schedule is bad:
            raise ZeroDivisionError("planted")
        return whole(schedule, due)

    desk.deliver = deliver  # type: ignore[method-assign]
    with pytest.raises(ZeroDivisionError):
        desk.tick(bad, good)
    assert desk.ask("SELECT schedule, decision FROM @job_occurrence") == [("b", "run")]
    desk.deliver = whole  # type: ignore[method-assign]
    desk.tick(bad, good)
    assert desk.rows() == ["09:00 run", "09:00 run"]


# --- what somebody asks for --------------------------------------------------------------------------


def at(hour: int, minute: int = 0) -> datetime:
    return datetime(2027, 1, 15, hour, minute, tzinfo=UTC)


@pytest.mark.promise("schedule-run-repeatable")
def test_a_run_that_is_asked_for_again_and_again_is_one_run(desk: Office) -> None:
    known = Schedules(desk.ledger, {"report": HOURLY})
    assert known.run("report", at(3, 30), actor="ada").decision == "requested"
    desk.tick(HOURLY)
    assert known.run("report", at(3, 30)).disposition == "waiting"
    assert desk.work() == 1
    ran = known.run("report", at(3, 30), actor="bob")
    assert (ran.decision, ran.disposition, ran.actor) == ("run", "delivered", "ada")
    for _ in range(2):
        desk.tick(HOURLY)
    assert desk.work() == 0
    assert desk.ask("SELECT key FROM @delivery") == [("report:2027-01-15T03:30Z",)]


@pytest.mark.promise("schedule-run-repeatable")
def test_a_trigger_from_outside_and_the_schedule_itself_make_one_run(desk: Office) -> None:
    desk.tick(HOURLY)
    desk.pass_time(HOUR)
    Schedules(desk.ledger, {}).run("report", at(9))
    desk.tick(HOURLY)
    desk.tick(HOURLY)
    assert (desk.rows(), desk.work()) == (["09:00 run"], 1)


def test_from_any_language_on_postgresql(desk: Office) -> None:
    if desk.dialect == "sqlite":
        assert "run_schedule" not in texts("sqlite")
        return
    desk.tick(HOURLY)

    def ask(*values: Any) -> list[Any]:
        text = f"SELECT * FROM @run_schedule({', '.join('?' * len(values))})"
        found: list[Any] = desk.ledger.transact_sync(lambda tx, now: tx.rows(desk.text(text), values))
        return found

    moment = at(7, 15)
    assert ask("report", moment) == ask("report", moment) == [("requested", None)]
    desk.tick(HOURLY)
    assert desk.work() == 1
    ((decision, delivery),) = ask("report", moment)
    assert (decision, delivery[:4]) == ("run", "dlv_")
    assert ask("report") == [("requested", None)]
    for values, said in ((("nobody",), "no such schedule"), (("report", at(23)), "future")):
        with pytest.raises(InvalidInput, match=said):
            ask(*values)
    with pytest.raises(EnvironmentMismatch):
        ask("report", moment, "another")


def test_a_backfill_runs_what_did_not_run_one_after_the_other(desk: Office) -> None:
    known = Schedules(desk.ledger, {"report": HOURLY})
    desk.tick(HOURLY)
    desk.pass_time(3 * HOUR)
    desk.tick(HOURLY)
    assert desk.rows() == ["09:00 superseded", "10:00 superseded", "11:00 run"]
    assert known.backfill("report", at(8), at(12)) == 3, "08:00 was before the schedule"
    assert known.backfill("report", at(8), at(12)) == 0
    for _ in range(5):
        desk.tick(HOURLY)
        assert desk.work() <= 1
    assert desk.rows() == ["08:00 run", "09:00 run", "10:00 run", "11:00 run"]
    assert [one.actor for one in known.history("report")] == [None, "library", "library", "library"]
    assert len(known.history("report", limit=2)) == 2
    with pytest.raises(InvalidInput, match="more than 1,000 due times"):
        known.backfill("report", at(8) - timedelta(days=50), at(8))


@pytest.mark.promise("schedule-pause")
def test_under_a_pause_nothing_runs_but_what_is_asked_for(desk: Office) -> None:
    known = Schedules(desk.ledger, {"report": HOURLY})
    assert known.pause("report", reason="audit", actor="ada").paused_by == "ada"
    with pytest.raises(Conflict, match="ada: audit"):
        known.pause("report", reason="again")
    desk.pass_time(2 * HOUR)
    desk.tick(HOURLY)
    known.run("report", at(3))
    desk.tick(HOURLY)
    assert desk.rows() == ["03:00 run", "09:00 paused", "10:00 paused"]
    assert desk.work() == 1
    known.resume("report")
    desk.pass_time(HOUR)
    desk.tick(HOURLY)
    assert desk.rows()[-1] == "11:00 run"
    (shown,) = known.list()
    assert (shown.running, shown.last and shown.last.due_at, shown.paused_at) == (True, desk.now, None)
    acts = [action for (action,) in desk.ask("SELECT action FROM @audit ORDER BY audit")]
    assert acts[-3:] == ["schedule.paused", "schedule.triggered", "schedule.resumed"]


def test_what_cannot_be_asked_of_a_schedule(desk: Office) -> None:
    known = Schedules(desk.ledger, {"report": HOURLY})
    for wrong in (lambda: known.run("nobody"), lambda: known.history("nobody"), lambda: known.resume("report")):
        with pytest.raises(NotFound):
            wrong()
    with pytest.raises(InvalidInput, match="future"):
        known.run("report", at(9))
    with pytest.raises(InvalidInput, match="no time zone"):
        known.run("report", at(3).replace(tzinfo=None))
    assert desk.rows() == []


def test_whoever_starts_workers_learns_when_one_is_needed(desk: Office) -> None:
    def needed() -> int | None:
        found: int | None = desk.ledger.read_sync(lambda tx: next_at(tx, desk.now))
        return None if found is None else (found - desk.now) // MINUTE

    assert needed() is None
    desk.tick(HOURLY)
    assert needed() == 60
    desk.pass_time(HOUR + MINUTE)
    assert needed() == -1
    Schedules(desk.ledger, {}).pause("report", reason="x")
    assert needed() is None
    Schedules(desk.ledger, {}).run("report")
    assert needed() == 0
    desk.tick(HOURLY)
    assert needed() is None, "it runs"


def test_a_time_that_was_missed_does_not_end_a_schedule_whose_workers_are_started_on_demand(desk: Office) -> None:
    def needed() -> str | None:
        found: int | None = desk.ledger.read_sync(lambda tx: next_at(tx, desk.now))
        return None if found is None else f"{datetime.fromtimestamp(found / 1e6, UTC):%H:%M}"

    desk.tick(HOURLY)
    desk.pass_time(4 * HOUR + 5 * MINUTE)
    assert needed() == "09:00", "nobody has worked since"
    desk.register("w2", '[["other",1],["webhook",1]]')
    assert needed() == "12:00", "who worked may have been of another application"
    desk.pass_time(HOUR)
    assert needed() == "13:00"
    for name in ("w3", "w4"):
        gone = desk.register(name)
        desk.change("UPDATE @worker SET stopped_at = seen_at WHERE worker = ?", gone)
    assert needed() is None, "its own works without it"


def test_due_times_are_forgotten_as_tombstones_are(desk: Office) -> None:
    desk.tick(HOURLY)
    desk.pass_time(30 * HOUR)
    desk.tick(HOURLY)
    desk.work()
    Schedules(desk.ledger, {}).run("report", at(7))
    desk.pass_time(30 * HOUR)
    desk.tick(build("report", cron="0 * * * *", handler="job", overlap="allow", catch_up="skip"))
    before = len(desk.rows())
    purge(desk.ledger, RetentionRules.parse({"delivered": "1d", "identity": "29h"}), chunk=7)
    assert before - len(desk.rows()) == 30, "but for what was decided since"


def test_a_run_that_keeps_the_next_waiting_for_more_than_a_day_is_trouble(desk: Office) -> None:
    def look() -> tuple[str | None, int]:
        (view,) = Schedules(desk.ledger, {}).list()
        found = desk.ledger.read_sync(lambda tx: gauges.read(tx, desk.now))
        return view.trouble(desk.now), (desk.now - found.scheduled_until) // HOUR

    desk.tick(HOURLY)
    desk.pass_time(HOUR)
    desk.tick(HOURLY)
    desk.pass_time(DAY)
    assert look() == (None, 0), "10:00 waits"
    desk.pass_time(2 * HOUR)
    assert look() == ("late: the previous run is unfinished", 25)


def test_a_schedule_that_stopped_is_trouble(desk: Office) -> None:
    def trouble() -> str | None:
        (view,) = Schedules(desk.ledger, {}).list()
        return view.trouble(desk.now)

    desk.tick(HOURLY)
    assert trouble() is None
    desk.pass_time(HOUR + MINUTE + 1)
    assert "no worker" in str(trouble())
    desk.tick(HOURLY)
    assert trouble() is None
    (lease,) = desk.reserve()
    desk.end(lease, REFUSED)
    assert "dead" in str(trouble())


@pytest.mark.promise("ledger-clock-repair")
@pytest.mark.parametrize("desk", ["sqlite"], indirect=True)
@pytest.mark.parametrize("ended", [True, False], ids=["its last run has ended", "its last run waits"])
def test_after_a_repair_of_the_clock_schedules_go_on_and_repeat_nothing(desk: Office, ended: bool) -> None:
    desk.tick(HOURLY)
    desk.pass_time(5 * HOUR)
    desk.tick(HOURLY)
    assert desk.rows()[-2:] == ["12:00 superseded", "13:00 run"]
    assert not ended or desk.work() == 1
    desk.now -= 4 * HOUR
    assert repair_clock(desk.ledger, "ada").repaired
    assert f"{datetime.fromtimestamp(Schedules(desk.ledger, {}).list()[0].next_at / 1e6, UTC):%H:%M}" == "10:00"
    done = list[int]()
    for _ in range(5):
        desk.pass_time(HOUR)
        desk.tick(HOURLY)
        done.append(desk.work())
    assert done == [1, 1, 1, 0 if ended else 1, 1], "13:00 runs once"
    assert desk.rows() == ["09:00 superseded", *(f"{hour}:00 run" for hour in range(10, 15))]


@pytest.mark.promise("schedule-edit")
@pytest.mark.parametrize("timing", ["0 2 * * * Mars/Olympus", "0 0 2 * * * Europe/Berlin"])
def test_a_timing_that_nobody_here_can_read_is_replaced(desk: Office, timing: str) -> None:
    desk.tick(HOURLY)
    desk.change("UPDATE @job_schedule SET timing = ?", timing)
    desk.pass_time(2 * HOUR)
    desk.tick(HOURLY)
    assert desk.ask("SELECT timing FROM @job_schedule") == [("0 * * * *",)]
    assert desk.rows() == ["09:00 edited"], "what else was due by it nobody can tell"


@pytest.mark.promise("schedule-pause")
def test_what_came_under_a_pause_does_not_run_after_it_though_no_worker_was_there(desk: Office) -> None:
    known = Schedules(desk.ledger, {"report": HOURLY})
    desk.tick(HOURLY)
    known.pause("report", reason="audit")
    desk.pass_time(2 * HOUR)
    known.resume("report")
    desk.tick(HOURLY)
    assert (desk.rows(), desk.work()) == (["09:00 paused", "10:00 paused"], 0)


@pytest.mark.promise("schedule-pause")
def test_what_had_come_before_a_pause_and_waited_runs_after_it(desk: Office) -> None:
    known = Schedules(desk.ledger, {"report": HOURLY})
    desk.tick(HOURLY)
    desk.pass_time(HOUR)
    desk.tick(HOURLY)
    (lease,) = desk.reserve(1, DAY)
    desk.pass_time(HOUR + MINUTE)
    desk.tick(HOURLY)
    known.pause("report", reason="audit")
    desk.pass_time(HOUR)
    desk.tick(HOURLY)
    desk.end(lease, OK)
    desk.tick(HOURLY)
    assert desk.work() == 0, "nothing begins under the pause"
    known.resume("report")
    desk.tick(HOURLY)
    assert desk.work() == 1
    desk.pass_time(SECOND)
    known.pause("report", reason="again")
    desk.pass_time(HOUR)
    known.resume("report")
    desk.tick(HOURLY)
    assert desk.work() == 0, "11:00 came under the first pause"
    assert desk.rows() == ["09:00 run", "10:00 run", "11:00 paused", "12:00 paused"]


@pytest.mark.promise("schedule-every-due-time")
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.full_except("sqlite-0", "postgres-2")
def test_whatever_happens_every_due_time_has_one_row_and_runs_do_not_overlap(desk: Office, seed: int) -> None:
    rng = random.Random(seed)
    forms = [build("report", cron=cron, handler="job", catch_up=catch_up) for cron, catch_up in FORMS]
    known, worker, begun = Schedules(desk.ledger, {}), desk.worker, desk.now
    mine, due, asked = forms[0], set[int](), set[int]()

    def settle() -> None:
        """What is due by the times in force, up to now."""
        nonlocal begun
        due.update(takewhile(lambda at: at <= desk.now, mine.timing.after(begun)))
        begun = desk.now

    desk.tick(mine)
    for step in range(120):
        action = rng.randrange(9)
        if action <= 2:
            desk.pass_time(rng.choice((SECOND, 7 * MINUTE, HOUR, 30 * HOUR)))
        elif action <= 4:
            desk.tick(mine, worker=worker)
        elif action == 5:
            desk.work()
        elif action == 6:
            change = known.resume if known.list()[0].paused_at else known.pause
            change("report", reason="at random")
        elif action == 7:
            asked.add(known.run("report").due_at)
        else:
            settle()
            mine, worker = rng.choice(forms), desk.register(f"w-{step}")
            desk.tick(mine, worker=worker)
        assert desk.ask("SELECT count(*) FROM @delivery_state WHERE disposition <= 1")[0][0] <= 1
    settle()
    rows, before, done = list[Any](), None, 1
    while done or rows != before:  # there is more to decide, or to do
        desk.tick(mine, worker=worker)
        done = desk.work()
        before, rows = rows, desk.ask("SELECT due_at, decision, seq FROM @job_occurrence ORDER BY due_at, decision")
    assert {at for at, _, _ in rows} - asked == due - asked
    runs = [seq for _, decision, seq in rows if decision == "run"]
    assert (len(set(runs)),) == (len(runs),) == desk.ask("SELECT count(*) FROM @delivery")[0]
    assert asked <= {at for at, decision, _ in rows if decision == "run"}


def test_who_may_step_in(desk: Office) -> None:
    mine = build("report", cron="0 * * * *", handler="job", tenant="acme")
    known = Schedules(desk.ledger, {"report": mine})
    for actor in (Actor("eve", Role.VIEWER), Actor("bob", Role.OPERATOR, tenants=frozenset({"other"}))):
        for act in (
            lambda who: known.run("report", at(3), actor=who),
            lambda who: known.backfill("report", at(3), at(4), actor=who),
            lambda who: known.pause("report", reason="x", actor=who),
            lambda who: known.resume("report", actor=who),
        ):
            with pytest.raises(Forbidden):
                act(actor)
    assert desk.rows() == []
    assert known.run("report", at(3), actor=Actor("ada", Role.OPERATOR, tenants=frozenset({"acme"}))).actor == "ada"


def test_a_schedule_can_be_removed_once_nothing_defines_it(desk: Office) -> None:
    operator = Schedules(desk.ledger, {})
    desk.tick(HOURLY)
    with pytest.raises(Conflict, match="worker"):
        operator.remove("report", reason="retired")
    desk.pass_time(HOUR)
    desk.tick(HOURLY)
    desk.pass_time(2 * HOUR)
    operator.run("report")
    with pytest.raises(Conflict, match="application"):
        Schedules(desk.ledger, {"report": HOURLY}).remove("report", reason="retired")
    for actor in (Actor("ada", Role.VIEWER, "api"), Actor("ada", Role.ADMIN, "api", frozenset({"default"}))):
        with pytest.raises(Forbidden):
            operator.remove("report", reason="retired", actor=actor)

    assert operator.remove("report", reason="retired", actor="ada").timing == "0 * * * *"
    assert operator.list() == []
    assert [one.decision for one in operator.history("report")] == ["edited", "run"]
    assert desk.ask("SELECT actor, reason FROM @audit WHERE action = 'schedule.removed'") == [("ada", "retired")]
    assert desk.work() == 1
    with pytest.raises(NotFound):
        operator.remove("report", reason="retired")

    desk.tick(HOURLY)
    desk.pass_time(HOUR)
    desk.tick(HOURLY)
    assert desk.rows() == ["09:00 run", "11:00 edited", "12:00 run"], "a redefined schedule does not catch up"


def test_retention_deletes_the_history_of_a_removed_schedule(desk: Office) -> None:
    Schedules(desk.ledger, {"report": HOURLY}).run("report")
    Schedules(desk.ledger, {}).remove("report", reason="retired")
    assert desk.rows() == ["08:00 edited"]
    desk.pass_time(500 * DAY)
    purge(desk.ledger, RetentionRules.parse({"delivered": "7d", "identity": "400d"}))
    assert desk.rows() == []
