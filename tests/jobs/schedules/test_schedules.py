"""Schedules on every ledger: each due time is decided once, whoever looks, and has its row."""

import random
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import takewhile
from typing import Any

import pytest
from tests.support.policies import full_policy
from tests.support.reads_support import LEDGERS, OK, POLICY, REFUSED, LedgerHarness, ledger_location

from redrive.domain.actor import Actor, Role
from redrive.domain.delivery import NewDelivery
from redrive.domain.identity import to_text
from redrive.domain.limits import Gate, GateKind
from redrive.domain.schedule import Schedule, format_due_time
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.errors import Conflict, EnvironmentMismatch, Forbidden, InvalidInput, NotFound
from redrive.health.blockers.survey import survey_health
from redrive.jobs.schedules.definition import build
from redrive.jobs.schedules.scheduler import Scheduler
from redrive.jobs.schedules.service import Schedules
from redrive.ledger.integrity.clock_repair import repair_clock
from redrive.ledger.integrity.verify import verify
from redrive.ledger.maintenance.purge import purge
from redrive.ledger.opening import open_ledger
from redrive.ledger.statements import load_statements
from redrive.ledger.stats import gauges
from redrive.ledger.tables import deployments
from redrive.ledger.tables.retention import RetentionRules
from redrive.ledger.tables.schedules import definition_digest, next_wakeup_at
from redrive.operations.pause.pausing import Pausing
from redrive.runtime.deployment import refresh_deployment

HOURLY = build("report", cron="0 * * * *", handler="job")
"""The desk begins at 08:00:00Z."""
SCHEDULE_VARIANTS = (("0 * * * *", "latest"), ("*/20 * * * *", "all"), ("30 1,13 * * *", "skip"))
LONG_LIVED = full_policy(POLICY, max_age=3650 * DAY)
"""What waits does not expire."""
SWEEPS = (("sweep", 1), ("cleanup", 1))


class ScheduleHarness(LedgerHarness):
    """A desk whose worker has schedules."""

    def deliver(self, schedule: Schedule, due: int) -> NewDelivery:
        return self.item(
            f"{schedule.name}:{format_due_time(due)}", handler=schedule.handler, available_at=due, policy=LONG_LIVED
        )

    def scheduler(self, *definitions: Schedule, worker: int | None = None, ledger: Any = None) -> Scheduler:
        number = self.worker if worker is None else worker
        return Scheduler(ledger or self.ledger, definitions, self.deliver, lambda: number)

    def tick(self, *definitions: Schedule, worker: int | None = None) -> None:
        self.scheduler(*definitions, worker=worker).tick(threading.Event())

    def declare(self, worker: int, *definitions: Schedule, handler: str = "job", name: str = "default") -> None:
        """Record a worker's deployment, as its duty does."""
        digests = {schedule.name: definition_digest(schedule) for schedule in definitions}
        refresh_deployment(self.ledger, deployments.Deployment(name, frozenset([handler]), digests), worker)

    def stop_worker(self, worker: int) -> None:
        self.change("UPDATE @worker SET stopped_at = ?, seen_at = ? WHERE worker = ?", self.now, self.now, worker)

    def rows(self) -> list[str]:
        """What was decided, as ``09:00 run``."""
        occurrences = self.ask("SELECT due_at, decision FROM @job_occurrence ORDER BY schedule, due_at")
        return [f"{datetime.fromtimestamp(at / 1e6, UTC):%H:%M} {decision}" for at, decision in occurrences]

    def work(self) -> int:
        """Do all that may start; how much that was."""
        leases = self.reserve(100)
        for lease in leases:
            self.end(lease, OK)
        return len(leases)


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Any) -> Iterator[ScheduleHarness]:
    schedule_harness = ScheduleHarness(ledger_location(request, tmp_path))
    try:
        yield schedule_harness
        report = verify(schedule_harness.ledger)
        assert report.ok, report.problems
    finally:
        schedule_harness.close()


@pytest.mark.promise("schedule-once")
def test_each_due_time_creates_one_job_keyed_by_its_scheduled_time(harness: ScheduleHarness) -> None:
    harness.tick(HOURLY)
    assert harness.rows() == [], "nothing is due that came before the schedule"
    for _ in range(3):
        harness.pass_time(HOUR)
        for _ in range(2):
            harness.tick(HOURLY)
        assert harness.work() == 1
    assert harness.rows() == ["09:00 run", "10:00 run", "11:00 run"]
    keys = [key for (key,) in harness.ask("SELECT key FROM @delivery ORDER BY seq")]
    assert keys == [f"report:2027-01-15T{hour:02}:00Z" for hour in (9, 10, 11)]


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("schedule-once")
def test_concurrent_schedulers_create_one_job_per_due_time(harness: ScheduleHarness) -> None:
    definitions = [build(f"s{n}", every="1m", handler="job", overlap="allow", catch_up="all") for n in range(3)]
    harness.tick(*definitions)
    ledgers = [open_ledger(harness.url, "test", harness.clock) for _ in range(4)]
    try:
        with ThreadPoolExecutor(4) as pool:
            for _ in range(5):
                harness.pass_time(2 * MINUTE)
                ticks = [
                    pool.submit(harness.scheduler(*definitions, ledger=scheduler_ledger).tick, threading.Event())
                    for scheduler_ledger in ledgers
                ]
                for tick in ticks:
                    tick.result()
    finally:
        for ledger in ledgers:
            ledger.close()
    assert harness.ask("SELECT count(*), count(DISTINCT seq) FROM @job_occurrence WHERE decision = 'run'") == [(30, 30)]
    assert harness.ask("SELECT count(*), sum(duplicates) FROM @delivery LEFT JOIN @repeat_count USING (seq)") in (
        [(30, None)],
        [(30, 0)],
    )


@pytest.mark.promise("schedule-edit")
def test_change_of_timing_catches_up_on_the_old_timing_only(harness: ScheduleHarness) -> None:
    harness.tick(HOURLY)
    harness.pass_time(2 * HOUR + MINUTE)
    frequent = build("report", every="10m", handler="job")
    harness.tick(frequent)
    harness.tick(frequent)
    assert (harness.rows(), harness.work()) == (["09:00 superseded", "10:00 run"], 1)
    harness.pass_time(10 * MINUTE)
    harness.tick(frequent)
    assert harness.rows()[2:] == ["10:10 run"]


@pytest.mark.promise("schedule-edit")
@pytest.mark.parametrize(
    ("options", "decisions"),
    [
        ({"catch_up": "all"}, "run run run"),
        ({"catch_up": "all", "window": "2h"}, "outside_window run run"),
        ({"catch_up": "skip"}, "outside_window outside_window outside_window"),
        ({"handler": "other"}, "edited edited edited"),
    ],
    ids=["all", "window", "skip", "another handler"],
)
def test_missed_runs_follow_the_rules_after_a_change_of_time_zone(
    harness: ScheduleHarness, options: dict[str, str], decisions: str
) -> None:
    harness.tick(HOURLY)
    harness.pass_time(3 * HOUR + 20 * MINUTE)
    changed = build("report", **{"cron": "0 * * * *", "timezone": "Europe/Berlin", "handler": "job", **options})
    for _ in range(4):
        harness.tick(changed)
        assert harness.work() <= 1
    assert [row.split()[1] for row in harness.rows()] == decisions.split()


@pytest.mark.promise("schedule-edit", "schedule-pause")
@pytest.mark.parametrize("cron", ["0 * * * *", "0 */1 * * *"], ids=["unchanged", "changed"])
def test_resume_without_the_application_follows_the_declared_rules(harness: ScheduleHarness, cron: str) -> None:
    rules = {"handler": "job", "catch_up": "all", "overlap": "allow", "window": "3h"}
    schedules, deployed = Schedules(harness.ledger, {}), build("report", cron=cron, **rules)
    harness.tick(build("report", cron="0 * * * *", **rules))
    harness.pass_time(3 * HOUR + MINUTE)
    schedules.pause("report", reason="audit")
    harness.pass_time(HOUR)
    for _ in range(2):
        harness.tick(deployed)
    assert harness.work() == 0
    schedules.resume("report")
    harness.tick(deployed)
    assert harness.rows() == ["09:00 paused", "10:00 run", "11:00 run", "12:00 paused"]


@pytest.mark.parametrize("has_started", [True, False])
def test_backfill_refuses_a_period_with_a_run_of_another_timing(harness: ScheduleHarness, has_started: bool) -> None:
    changed = build("report", cron="0 * * * *", timezone="Asia/Kolkata", handler="job")
    schedules = Schedules(harness.ledger, {"report": changed})
    harness.tick(HOURLY)
    harness.pass_time(HOUR)
    harness.tick(HOURLY if has_started else changed)
    harness.pass_time(2 * HOUR)
    with pytest.raises(InvalidInput, match="2027-01-15T09:00Z"):
        schedules.backfill("report", at(9), at(11))
    assert schedules.backfill("report", at(10), at(11)) == 1


@pytest.mark.promise("schedule-catch-up")
@pytest.mark.parametrize(
    ("options", "decisions"),
    [
        ({}, "superseded superseded run"),
        ({"catch_up": "all", "overlap": "allow", "window": "2h"}, "outside_window run run"),
        ({"catch_up": "skip"}, "outside_window outside_window outside_window"),
    ],
    ids=["latest", "all", "skip"],
)
def test_schedule_that_was_missing_from_a_deploy_follows_catch_up_and_window(
    harness: ScheduleHarness, options: dict[str, str], decisions: str
) -> None:
    hourly = build("report", cron="0 * * * *", handler="job", **options)
    harness.tick(hourly)
    harness.stop_worker(harness.worker)
    worker_without_schedule = harness.register("w2")
    harness.pass_time(3 * HOUR + 20 * MINUTE)
    harness.stop_worker(worker_without_schedule)
    harness.tick(hourly, worker=harness.register("w3"))
    assert [row.split()[1] for row in harness.rows()] == decisions.split()
    assert harness.work() == decisions.count("run")


@pytest.mark.promise("schedule-catch-up", "schedule-pause")
@pytest.mark.parametrize("restored_first", [True, False], ids=["put back, then resumed", "resumed, then put back"])
@pytest.mark.full_except("sqlite")
def test_schedule_that_was_paused_while_missing_from_a_deploy_catches_up_on_the_time_before_the_pause(
    harness: ScheduleHarness, restored_first: bool
) -> None:
    schedules = Schedules(harness.ledger, {"report": HOURLY})
    harness.tick(HOURLY)
    harness.stop_worker(harness.worker)
    worker_without_schedule = harness.register("w2", '[["job",1]]')
    harness.pass_time(2 * HOUR + 30 * MINUTE)
    schedules.pause("report", reason="audit")
    harness.pass_time(HOUR)
    harness.stop_worker(worker_without_schedule)
    restored_worker = harness.register("w3")
    if restored_first:
        harness.tick(HOURLY, worker=restored_worker)
    schedules.resume("report")
    harness.tick(HOURLY, worker=restored_worker)
    assert (harness.rows(), harness.work()) == (["09:00 paused", "10:00 run", "11:00 paused"], 1)


@pytest.mark.promise("schedule-edit")
@pytest.mark.parametrize("own_routes", ['["invoice",1],', ""], ids=["with a handler of its own", "with cleanup alone"])
def test_schedule_is_not_treated_as_removed_because_another_apps_worker_runs_without_it(
    harness: ScheduleHarness, own_routes: str
) -> None:
    shared_routes = '["cleanup",1],["sweep",1],["webhook",1]]'
    nightly = build("nightly", cron="0 * * * *", handler="sweep")
    old_worker, other_app_worker = (
        harness.register("a1", f"[{own_routes}{shared_routes}"),
        harness.register("b1", f"[{shared_routes}"),
    )
    harness.tick(nightly, worker=old_worker)
    harness.pass_time(HOUR - 30 * SECOND)
    harness.change(
        "UPDATE @worker SET stopped_at = ?, seen_at = ? WHERE worker = ?", harness.now, harness.now, old_worker
    )
    harness.pass_time(70 * SECOND)
    harness.change("UPDATE @worker SET seen_at = ? WHERE worker = ?", harness.now, other_app_worker)
    harness.tick(nightly, worker=harness.register("a2", f"[{own_routes}{shared_routes}"))
    assert harness.rows() == ["09:00 run"]


def test_newest_live_worker_defines_the_schedule_timing_during_a_deploy(harness: ScheduleHarness) -> None:
    frequent = build("report", every="10m", handler="job", overlap="allow")
    younger = harness.register("w2")
    timing = "SELECT timing, worker FROM @job_schedule"
    harness.tick(HOURLY)
    harness.tick(frequent, worker=younger)
    for definition, worker in ((HOURLY, harness.worker), (frequent, younger), (HOURLY, harness.worker)):
        harness.tick(definition, worker=worker)
        assert harness.ask(timing) == [("every 10m", younger)]
    youngest = harness.register("w3")
    harness.tick(frequent, worker=youngest)
    harness.change("UPDATE @worker SET stopped_at = seen_at WHERE worker = ?", youngest)
    harness.tick(HOURLY)
    assert harness.ask(timing) == [("every 10m", youngest)], "others that say the same have time to take its place"
    harness.tick(frequent, worker=younger)
    assert harness.ask(timing) == [("every 10m", younger)]
    harness.pass_time(5 * MINUTE)
    harness.tick(HOURLY)
    assert harness.ask(timing) == [("0 * * * *", harness.worker)], "nobody is left who says otherwise"


CLEANUP = {"every": "10m", "handler": "job", "overlap": "allow", "payload": {"table": "carts"}}
CHANGES = pytest.mark.parametrize(
    "change",
    [{"handler": "other"}, {"payload": {"table": "logs"}}, {"every": "20m"}, {"tenant": "acme"}],
    ids=["handler", "payload", "timing", "tenant"],
)


class Deployment:
    """Long-running workers, each with its own definition of the schedule ``cleanup``."""

    def __init__(self, harness: ScheduleHarness) -> None:
        self.harness = harness
        self.schedulers: dict[int, Scheduler] = {}
        self.definitions: dict[int, Schedule] = {}
        self.draining: set[int] = set()
        self.runs: list[tuple[int, Schedule]] = []

    def start(self, definition: Schedule) -> int:
        worker = self.harness.register(f"worker {self.harness.now} {len(self.schedulers)}")
        self.schedulers[worker] = Scheduler(self.harness.ledger, [definition], self._deliver, lambda: worker)
        self.definitions[worker] = definition
        self.harness.declare(worker, definition)
        self.schedulers[worker].tick(threading.Event())
        return worker

    def _deliver(self, schedule: Schedule, due: int) -> NewDelivery:
        self.runs.append((due, schedule))
        return self.harness.deliver(schedule, due)

    def stop(self, worker: int) -> None:
        del self.schedulers[worker]
        self.harness.stop_worker(worker)
        for scheduler in self.schedulers.values():
            scheduler.tick_now()

    def run_for(self, minutes: int) -> list[Schedule]:
        """Let the workers poll, oldest first, and return the definition of each new run."""
        earlier_count = len(self.runs)
        for _ in range(minutes // 10):
            self.harness.pass_time(10 * MINUTE)
            self.harness.change("UPDATE @worker SET seen_at = ? WHERE stopped_at IS NULL", self.harness.now)
            for worker, scheduler in self.schedulers.items():
                if worker not in self.draining:
                    self.harness.declare(worker, self.definitions[worker])
                scheduler.tick(threading.Event())
        assert len(self.runs) == len({due for due, _ in self.runs})
        return [schedule for _, schedule in self.runs[earlier_count:]]

    def is_in_conflict(self) -> bool:
        health = self.harness.ledger.read_sync(lambda tx: survey_health(tx, self.harness.now))
        severities = [blocker.severity for blocker in health.blockers if blocker.code == "schedule_stuck"]
        (view,) = Schedules(self.harness.ledger, {}).list()
        assert severities == (["incident"] if view.trouble(self.harness.now) else [])
        return bool(severities)


@pytest.mark.slow
@pytest.mark.promise("schedule-definitions")
@CHANGES
def test_unnamed_applications_with_common_handlers_and_one_schedule_name_are_an_incident(
    harness: ScheduleHarness, change: dict[str, Any]
) -> None:
    workers, schedules = Deployment(harness), Schedules(harness.ledger, {})
    shop, billing = build("cleanup", **CLEANUP), build("cleanup", **CLEANUP | change)
    shop_worker, billing_worker = workers.start(shop), workers.start(billing)
    workers.run_for(40)
    workers.stop(shop_worker)
    workers.start(shop)  # a restart does not make the conflict look like a deploy
    workers.run_for(10)
    assert not workers.is_in_conflict()
    workers.run_for(10)
    assert workers.is_in_conflict()
    schedules.pause("cleanup", reason="renaming")
    assert not workers.is_in_conflict()
    schedules.resume("cleanup")
    assert workers.is_in_conflict()
    workers.stop(billing_worker)
    assert workers.run_for(20) == [shop] * 2
    assert not workers.is_in_conflict()


@pytest.mark.slow
@pytest.mark.promise("schedule-definitions")
@CHANGES
def test_newest_definition_runs_once_and_without_an_incident_during_a_deploy_and_its_rollback(
    harness: ScheduleHarness, change: dict[str, Any]
) -> None:
    workers = Deployment(harness)
    old, new = build("cleanup", **CLEANUP), build("cleanup", **CLEANUP | change)
    previous = [workers.start(old)]
    for definition in (new, old, new):
        workers.run_for(80)
        started = [workers.start(definition), workers.start(definition)]
        workers.stop(started.pop())
        assert workers.run_for(40) == [definition] * (2 if str(definition.timing) == "every 20m" else 4)
        assert not workers.is_in_conflict()
        workers.stop(previous.pop())
        previous = started


@pytest.mark.promise("schedule-definitions")
def test_worker_that_drains_for_hours_is_not_in_conflict_with_its_successor(harness: ScheduleHarness) -> None:
    workers, new = Deployment(harness), build("cleanup", **CLEANUP | {"handler": "other"})
    workers.draining.add(workers.start(build("cleanup", **CLEANUP)))
    workers.start(new)
    assert workers.run_for(80) == [new] * 8
    assert not workers.is_in_conflict()


@pytest.mark.promise("schedule-definitions")
def test_aborted_deploy_does_not_make_the_remaining_workers_skip_a_run(harness: ScheduleHarness) -> None:
    workers, old = Deployment(harness), build("cleanup", **CLEANUP, catch_up="skip")
    old_worker, canary = workers.start(old), workers.start(replace(old, payload={}))
    harness.pass_time(10 * MINUTE - SECOND)
    workers.stop(canary)
    harness.pass_time(40 * SECOND)
    harness.tick(old, worker=old_worker)
    assert harness.rows() == ["08:10 run"]


@pytest.mark.promise("schedule-definitions")
@CHANGES
def test_newer_worker_of_another_application_does_not_change_a_schedule(
    harness: ScheduleHarness, change: dict[str, Any]
) -> None:
    workers, own = Deployment(harness), build("cleanup", **CLEANUP)
    workers.start(own)
    worker, other = harness.register("billing"), build("cleanup", **CLEANUP | change)
    Scheduler(harness.ledger, [other], harness.deliver, lambda: worker, application="billing").tick(threading.Event())
    assert workers.run_for(30) == [own] * 3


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
def test_every_due_time_missed_in_an_outage_is_recorded_in_schedule_history(
    harness: ScheduleHarness, options: Any, expected: dict[str, int]
) -> None:
    minutely = build("report", cron="* * * * *", handler="job", **options)
    harness.tick(minutely)
    harness.pass_time(DAY + 277 * MINUTE)
    harness.tick(minutely)
    assert dict(harness.ask("SELECT decision, count(*) FROM @job_occurrence GROUP BY decision")) == expected
    assert harness.work() == min(expected["run"], 100)


@pytest.mark.promise("schedule-overlap")
def test_due_run_waits_for_the_previous_run_to_end(harness: ScheduleHarness) -> None:
    harness.tick(HOURLY)
    harness.pass_time(HOUR)
    harness.tick(HOURLY)
    (lease,) = harness.reserve(1, DAY)
    harness.pass_time(2 * HOUR)
    harness.tick(HOURLY)
    assert "11:00 run" not in harness.rows()
    harness.end(lease, OK)
    harness.tick(HOURLY)
    assert harness.rows() == ["09:00 run", "10:00 superseded", "11:00 run"]


@pytest.mark.promise("schedule-overlap")
@pytest.mark.parametrize(("overlap", "decision"), [("skip", "overlap_skipped"), ("allow", "run")])
def test_overlapping_run_is_skipped_or_allowed_as_configured(
    harness: ScheduleHarness, overlap: str, decision: str
) -> None:
    hourly = build("report", cron="0 * * * *", handler="job", overlap=overlap)
    harness.tick(hourly)
    harness.pass_time(HOUR)
    harness.tick(hourly)
    (lease,) = harness.reserve(1, DAY)
    harness.pass_time(HOUR)
    harness.tick(hourly)
    assert harness.rows() == ["09:00 run", f"10:00 {decision}"]
    harness.end(lease, OK)
    harness.pass_time(HOUR)
    harness.tick(hourly)
    assert harness.rows()[2:] == ["11:00 run"]


@pytest.mark.promise("schedule-overlap")
def test_next_scheduled_cleanup_waits_until_all_jobs_started_by_the_previous_run_have_finished(
    harness: ScheduleHarness,
) -> None:
    original_deliver = harness.deliver
    harness.deliver = lambda *due: original_deliver(*due)._replace(destination="notes")  # type: ignore[method-assign]
    hourly = build("notes", cron="0 * * * *", handler="sweep")
    harness.tick(hourly)
    harness.pass_time(HOUR)
    harness.tick(hourly)
    (run,) = harness.reserve(routes=SWEEPS)
    harness.enqueue("partition", handler="cleanup", destination="notes", policy=LONG_LIVED)
    harness.enqueue("another policy's", handler="cleanup", destination="files", policy=LONG_LIVED)
    harness.enqueue("a reminder that is no part of it", destination="notes", delay_us=30 * DAY, policy=LONG_LIVED)
    harness.end(run, OK)
    harness.pass_time(HOUR + 2 * MINUTE)
    harness.tick(hourly)
    (view,) = Schedules(harness.ledger, {}).list()
    assert (harness.rows(), view.running, view.trouble(harness.now)) == (["09:00 run"], True, None)
    for lease in harness.reserve(2, routes=SWEEPS):
        if lease.destination == "notes":
            harness.end(lease, OK)
    harness.tick(hourly)
    assert harness.rows() == ["09:00 run", "10:00 run"]


@pytest.mark.promise("schedule-overlap")
@pytest.mark.parametrize("held", [False, True], ids=["paused", "held"])
@pytest.mark.full_except("sqlite")
def test_cleanup_job_that_is_paused_or_on_hold_for_one_tenant_does_not_block_the_next_scheduled_run(
    harness: ScheduleHarness, held: bool
) -> None:
    original_deliver = harness.deliver
    harness.deliver = lambda *due: original_deliver(*due)._replace(destination="notes")  # type: ignore[method-assign]
    hourly = build("notes", cron="0 * * * *", handler="sweep")
    harness.tick(hourly)
    harness.pass_time(HOUR)
    harness.tick(hourly)
    (run,) = harness.reserve(routes=SWEEPS)
    for tenant in ("beta", "gamma"):
        harness.enqueue("partition", handler="cleanup", destination="notes", tenant=tenant, policy=LONG_LIVED)
    harness.end(run, OK)
    (lease,) = harness.reserve(1, DAY, SWEEPS)
    ((waiting_id, tenant),) = harness.ask(
        "SELECT d.delivery_id, d.tenant FROM @delivery d JOIN @delivery_state s USING (seq) WHERE s.disposition = 0"
    )
    if held:
        Pausing(harness.ledger).hold(to_text("dlv", bytes(waiting_id)), reason="audit")
    else:
        Pausing(harness.ledger).pause(Gate(GateKind.TENANT, tenant), reason="audit")
    harness.pass_time(HOUR)
    harness.tick(hourly)
    assert harness.rows() == ["09:00 run"], "what has begun goes on"
    harness.end(lease, OK)
    harness.tick(hourly)
    assert harness.rows() == ["09:00 run", "10:00 run"]


@pytest.mark.promise("overdue-schedule")
def test_sweep_schedule_is_overdue_after_waiting_an_hour_for_an_unpaused_sweep(harness: ScheduleHarness) -> None:
    def is_overdue_after(wait_us: int) -> bool:
        harness.pass_time(wait_us)
        harness.tick(hourly)
        report = harness.ledger.read_sync(lambda tx: survey_health(tx, harness.now))
        return any(blocker.code == "schedule_stuck" for blocker in report.blockers)

    original_deliver = harness.deliver
    harness.deliver = lambda *due: original_deliver(*due)._replace(destination="notes")  # type: ignore[method-assign]
    hourly = build("notes", cron="0 * * * *", handler="sweep")
    assert not any(map(is_overdue_after, (0, HOUR)))
    (run,) = harness.reserve(routes=SWEEPS)
    harness.enqueue("partition", handler="cleanup", destination="notes", policy=LONG_LIVED)
    harness.end(run, OK)
    assert not is_overdue_after(HOUR + 59 * MINUTE)
    assert is_overdue_after(2 * MINUTE)
    Pausing(harness.ledger).pause(Gate(GateKind.DESTINATION, "notes"), reason="audit")
    assert not is_overdue_after(2 * HOUR)


def test_jitter_delays_the_start_but_keeps_the_scheduled_time(harness: ScheduleHarness) -> None:
    jittered = build("report", cron="0 * * * *", handler="job", jitter="10m")
    harness.tick(jittered)
    for _ in range(4):
        harness.pass_time(HOUR - harness.now % HOUR)
        harness.tick(jittered)
        assert harness.work() == 0, "it is due, and begins later"
        harness.pass_time(10 * MINUTE)
        assert harness.work() == 1
    assert harness.rows() == ["09:00 run", "10:00 run", "11:00 run", "12:00 run"]
    offsets = harness.ask("SELECT s.available_at - o.due_at FROM @job_occurrence o JOIN @delivery_state s USING (seq)")
    assert all(0 < offset_us < 10 * MINUTE for (offset_us,) in offsets)
    assert len(set(offsets)) == 4


def test_failing_schedule_does_not_block_others(harness: ScheduleHarness) -> None:
    bad, good = build("a", cron="0 * * * *", handler="job"), build("b", cron="0 * * * *", handler="job")
    harness.tick(bad, good)
    harness.pass_time(HOUR)
    original_deliver = harness.deliver

    def deliver(schedule: Schedule, due: int) -> NewDelivery:
        if schedule is bad:
            raise ZeroDivisionError("planted")
        return original_deliver(schedule, due)

    harness.deliver = deliver  # type: ignore[method-assign]
    with pytest.raises(ZeroDivisionError):
        harness.tick(bad, good)
    assert harness.ask("SELECT schedule, decision FROM @job_occurrence") == [("b", "run")]
    harness.deliver = original_deliver  # type: ignore[method-assign]
    harness.tick(bad, good)
    assert harness.rows() == ["09:00 run", "09:00 run"]


# --- what somebody asks for --------------------------------------------------------------------------


def at(hour: int, minute: int = 0) -> datetime:
    return datetime(2027, 1, 15, hour, minute, tzinfo=UTC)


@pytest.mark.promise("schedule-run-repeatable")
def test_repeated_run_requests_create_one_run(harness: ScheduleHarness) -> None:
    schedules = Schedules(harness.ledger, {"report": HOURLY})
    assert schedules.run("report", at(3, 30), actor="ada").decision == "requested"
    harness.tick(HOURLY)
    assert schedules.run("report", at(3, 30)).disposition == "waiting"
    assert harness.work() == 1
    occurrence = schedules.run("report", at(3, 30), actor="bob")
    assert (occurrence.decision, occurrence.disposition, occurrence.actor) == ("run", "delivered", "ada")
    for _ in range(2):
        harness.tick(HOURLY)
    assert harness.work() == 0
    assert harness.ask("SELECT key FROM @delivery") == [("report:2027-01-15T03:30Z",)]


@pytest.mark.promise("schedule-run-repeatable")
def test_manual_trigger_and_schedule_create_one_run_for_the_same_time(harness: ScheduleHarness) -> None:
    harness.tick(HOURLY)
    harness.pass_time(HOUR)
    Schedules(harness.ledger, {}).run("report", at(9))
    harness.tick(HOURLY)
    harness.tick(HOURLY)
    assert (harness.rows(), harness.work()) == (["09:00 run"], 1)


def test_run_schedule_sql_function_triggers_a_run_on_postgresql(harness: ScheduleHarness) -> None:
    if harness.dialect == "sqlite":
        assert "run_schedule" not in load_statements("sqlite")
        return
    harness.tick(HOURLY)

    def run_schedule(*values: Any) -> list[Any]:
        text = f"SELECT * FROM @run_schedule({', '.join('?' * len(values))})"
        rows: list[Any] = harness.ledger.transact_sync(lambda tx, now: tx.rows(harness.text(text), values))
        return rows

    moment = at(7, 15)
    assert run_schedule("report", moment) == run_schedule("report", moment) == [("requested", None)]
    harness.tick(HOURLY)
    assert harness.work() == 1
    ((decision, delivery),) = run_schedule("report", moment)
    assert (decision, delivery[:4]) == ("run", "dlv_")
    assert run_schedule("report") == [("requested", None)]
    for values, expected_error in ((("nobody",), "no such schedule"), (("report", at(23)), "future")):
        with pytest.raises(InvalidInput, match=expected_error):
            run_schedule(*values)
    with pytest.raises(EnvironmentMismatch):
        run_schedule("report", moment, "another")


def test_backfill_runs_missed_times_sequentially(harness: ScheduleHarness) -> None:
    schedules = Schedules(harness.ledger, {"report": HOURLY})
    harness.tick(HOURLY)
    harness.pass_time(3 * HOUR)
    harness.tick(HOURLY)
    assert harness.rows() == ["09:00 superseded", "10:00 superseded", "11:00 run"]
    assert schedules.backfill("report", at(8), at(12)) == 3, "08:00 was before the schedule"
    assert schedules.backfill("report", at(8), at(12)) == 0
    for _ in range(5):
        harness.tick(HOURLY)
        assert harness.work() <= 1
    assert harness.rows() == ["08:00 run", "09:00 run", "10:00 run", "11:00 run"]
    assert [occurrence.actor for occurrence in schedules.history("report")] == [None, "library", "library", "library"]
    assert len(schedules.history("report", limit=2)) == 2
    with pytest.raises(InvalidInput, match="more than 1,000 due times"):
        schedules.backfill("report", at(8) - timedelta(days=50), at(8))


@pytest.mark.promise("schedule-pause")
def test_paused_schedule_runs_only_on_request(harness: ScheduleHarness) -> None:
    schedules = Schedules(harness.ledger, {"report": HOURLY})
    assert schedules.pause("report", reason="audit", actor="ada").paused_by == "ada"
    with pytest.raises(Conflict, match="ada: audit"):
        schedules.pause("report", reason="again")
    harness.pass_time(2 * HOUR)
    harness.tick(HOURLY)
    schedules.run("report", at(3))
    harness.tick(HOURLY)
    assert harness.rows() == ["03:00 run", "09:00 paused", "10:00 paused"]
    assert harness.work() == 1
    schedules.resume("report")
    harness.pass_time(HOUR)
    harness.tick(HOURLY)
    assert harness.rows()[-1] == "11:00 run"
    (view,) = schedules.list()
    assert (view.running, view.last and view.last.due_at, view.paused_at) == (True, harness.now, None)
    actions = [action for (action,) in harness.ask("SELECT action FROM @audit ORDER BY audit")]
    assert actions[-3:] == ["schedule.paused", "schedule.triggered", "schedule.resumed"]


def test_invalid_schedule_requests_are_rejected(harness: ScheduleHarness) -> None:
    schedules = Schedules(harness.ledger, {"report": HOURLY})
    for invalid_call in (
        lambda: schedules.run("nobody"),
        lambda: schedules.history("nobody"),
        lambda: schedules.resume("report"),
    ):
        with pytest.raises(NotFound):
            invalid_call()
    with pytest.raises(InvalidInput, match="future"):
        schedules.run("report", at(9))
    with pytest.raises(InvalidInput, match="no time zone"):
        schedules.run("report", at(3).replace(tzinfo=None))
    assert harness.rows() == []


def test_time_at_which_a_worker_is_next_needed_reflects_due_paused_and_manually_triggered_schedules(
    harness: ScheduleHarness,
) -> None:
    def minutes_until_needed() -> int | None:
        next_time: int | None = harness.ledger.read_sync(lambda tx: next_wakeup_at(tx, harness.now))
        return None if next_time is None else (next_time - harness.now) // MINUTE

    assert minutes_until_needed() is None
    harness.tick(HOURLY)
    assert minutes_until_needed() == 60
    harness.pass_time(HOUR + MINUTE)
    assert minutes_until_needed() == -1
    Schedules(harness.ledger, {}).pause("report", reason="x")
    assert minutes_until_needed() is None
    Schedules(harness.ledger, {}).run("report")
    assert minutes_until_needed() == 0
    harness.tick(HOURLY)
    assert minutes_until_needed() is None, "it runs"


def test_overdue_schedule_keeps_requesting_a_worker_until_its_app_has_run_without_that_schedule(
    harness: ScheduleHarness,
) -> None:
    def next_needed_time() -> str | None:
        next_time: int | None = harness.ledger.read_sync(lambda tx: next_wakeup_at(tx, harness.now))
        return None if next_time is None else f"{datetime.fromtimestamp(next_time / 1e6, UTC):%H:%M}"

    harness.tick(HOURLY)
    harness.declare(harness.worker, HOURLY)
    harness.pass_time(4 * HOUR + 5 * MINUTE)
    assert next_needed_time() == "09:00", "nobody has worked since"
    harness.declare(harness.register("named"), name="billing")
    harness.declare(harness.register("unnamed", '[["other",1],["webhook",1]]'), handler="other")
    assert next_needed_time() == "12:00", "only other applications have worked"
    harness.pass_time(HOUR)
    assert next_needed_time() == "13:00"
    harness.declare(harness.register("w3"))
    assert next_needed_time() is None, "its own works without it"


def test_schedule_history_is_purged_with_expired_idempotency_keys(harness: ScheduleHarness) -> None:
    harness.tick(HOURLY)
    harness.pass_time(30 * HOUR)
    harness.tick(HOURLY)
    harness.work()
    Schedules(harness.ledger, {}).run("report", at(7))
    harness.pass_time(30 * HOUR)
    harness.tick(build("report", cron="0 * * * *", handler="job", overlap="allow", catch_up="skip"))
    before = len(harness.rows())
    purge(harness.ledger, RetentionRules.parse({"delivered": "1d", "identity": "29h"}), chunk=7)
    assert before - len(harness.rows()) == 30, "but for what was decided since"


def test_run_that_delays_the_next_by_over_a_day_is_reported_as_late(harness: ScheduleHarness) -> None:
    def trouble_and_lag() -> tuple[str | None, int]:
        (view,) = Schedules(harness.ledger, {}).list()
        metrics = harness.ledger.read_sync(lambda tx: gauges.read(tx, harness.now))
        return view.trouble(harness.now), (harness.now - metrics.scheduled_until) // HOUR

    harness.tick(HOURLY)
    harness.pass_time(HOUR)
    harness.tick(HOURLY)
    harness.pass_time(DAY)
    assert trouble_and_lag() == (None, 0), "10:00 waits"
    harness.pass_time(2 * HOUR)
    assert trouble_and_lag() == ("late: the previous run is unfinished", 25)


def test_schedule_without_a_worker_or_with_a_dead_run_is_reported(harness: ScheduleHarness) -> None:
    def trouble() -> str | None:
        (view,) = Schedules(harness.ledger, {}).list()
        return view.trouble(harness.now)

    harness.tick(HOURLY)
    assert trouble() is None
    harness.pass_time(HOUR + MINUTE + 1)
    assert "no worker" in str(trouble())
    harness.tick(HOURLY)
    assert trouble() is None
    (lease,) = harness.reserve()
    harness.end(lease, REFUSED)
    assert "dead" in str(trouble())


@pytest.mark.promise("ledger-clock-repair")
@pytest.mark.parametrize("harness", ["sqlite"], indirect=True)
@pytest.mark.parametrize("ended", [True, False], ids=["its last run has ended", "its last run waits"])
def test_schedules_continue_without_duplicates_after_a_clock_repair(harness: ScheduleHarness, ended: bool) -> None:
    harness.tick(HOURLY)
    harness.pass_time(5 * HOUR)
    harness.tick(HOURLY)
    assert harness.rows()[-2:] == ["12:00 superseded", "13:00 run"]
    assert not ended or harness.work() == 1
    harness.now -= 4 * HOUR
    assert repair_clock(harness.ledger, "ada").repaired
    assert f"{datetime.fromtimestamp(Schedules(harness.ledger, {}).list()[0].next_at / 1e6, UTC):%H:%M}" == "10:00"
    run_counts = list[int]()
    for _ in range(5):
        harness.pass_time(HOUR)
        harness.tick(HOURLY)
        run_counts.append(harness.work())
    assert run_counts == [1, 1, 1, 0 if ended else 1, 1], "13:00 runs once"
    assert harness.rows() == ["09:00 superseded", *(f"{hour}:00 run" for hour in range(10, 15))]


@pytest.mark.promise("schedule-edit")
@pytest.mark.parametrize("timing", ["0 2 * * * Mars/Olympus", "0 0 2 * * * Europe/Berlin"])
def test_unparseable_stored_cron_expression_is_replaced_by_the_configured_one(
    harness: ScheduleHarness, timing: str
) -> None:
    harness.tick(HOURLY)
    harness.change("UPDATE @job_schedule SET timing = ?", timing)
    harness.pass_time(2 * HOUR)
    harness.tick(HOURLY)
    assert harness.ask("SELECT timing FROM @job_schedule") == [("0 * * * *",)]
    assert harness.rows() == ["09:00 requested"], "what else was due by it nobody can tell"


@pytest.mark.promise("schedule-pause")
def test_times_due_during_a_pause_are_skipped_even_without_a_worker(harness: ScheduleHarness) -> None:
    schedules = Schedules(harness.ledger, {"report": HOURLY})
    harness.tick(HOURLY)
    schedules.pause("report", reason="audit")
    harness.pass_time(2 * HOUR)
    schedules.resume("report")
    harness.tick(HOURLY)
    assert (harness.rows(), harness.work()) == (["09:00 paused", "10:00 paused"], 0)


@pytest.mark.promise("schedule-pause")
def test_run_that_was_waiting_before_a_pause_runs_after_it(harness: ScheduleHarness) -> None:
    schedules = Schedules(harness.ledger, {"report": HOURLY})
    harness.tick(HOURLY)
    harness.pass_time(HOUR)
    harness.tick(HOURLY)
    (lease,) = harness.reserve(1, DAY)
    harness.pass_time(HOUR + MINUTE)
    harness.tick(HOURLY)
    schedules.pause("report", reason="audit")
    harness.pass_time(HOUR)
    harness.tick(HOURLY)
    harness.end(lease, OK)
    harness.tick(HOURLY)
    assert harness.work() == 0, "nothing begins under the pause"
    schedules.resume("report")
    harness.tick(HOURLY)
    assert harness.work() == 1
    harness.pass_time(SECOND)
    schedules.pause("report", reason="again")
    harness.pass_time(HOUR)
    schedules.resume("report")
    harness.tick(HOURLY)
    assert harness.work() == 0, "11:00 came under the first pause"
    assert harness.rows() == ["09:00 run", "10:00 run", "11:00 paused", "12:00 paused"]


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("schedule-every-due-time")
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.full_except("sqlite-0", "postgres-2")
def test_random_operations_leave_one_row_per_due_time_and_no_overlap(harness: ScheduleHarness, seed: int) -> None:
    rng = random.Random(seed)
    variants = [build("report", cron=cron, handler="job", catch_up=catch_up) for cron, catch_up in SCHEDULE_VARIANTS]
    schedules, worker, settled_until = Schedules(harness.ledger, {}), harness.worker, harness.now
    active_schedule, due, requested_times = variants[0], set[int](), set[int]()

    def settle() -> None:
        """What is due by the times in force, up to now."""
        nonlocal settled_until
        due.update(takewhile(lambda at: at <= harness.now, active_schedule.timing.after(settled_until)))
        settled_until = harness.now

    harness.tick(active_schedule)
    for step in range(120):
        action = rng.randrange(9)
        if action <= 2:
            harness.pass_time(rng.choice((SECOND, 7 * MINUTE, HOUR, 30 * HOUR)))
        elif action <= 4:
            harness.tick(active_schedule, worker=worker)
        elif action == 5:
            harness.work()
        elif action == 6:
            change = schedules.resume if schedules.list()[0].paused_at else schedules.pause
            change("report", reason="at random")
        elif action == 7:
            requested_times.add(schedules.run("report").due_at)
        else:
            settle()
            active_schedule, worker = rng.choice(variants), harness.register(f"w-{step}")
            harness.tick(active_schedule, worker=worker)
        assert harness.ask("SELECT count(*) FROM @delivery_state WHERE disposition <= 1")[0][0] <= 1
    settle()
    rows, before, run_count = list[Any](), None, 1
    while run_count or rows != before:  # there is more to decide, or to do
        harness.tick(active_schedule, worker=worker)
        run_count = harness.work()
        before, rows = rows, harness.ask("SELECT due_at, decision, seq FROM @job_occurrence ORDER BY due_at, decision")
    assert {at for at, _, _ in rows} - requested_times == due - requested_times
    runs = [seq for _, decision, seq in rows if decision == "run"]
    assert (len(set(runs)),) == (len(runs),) == harness.ask("SELECT count(*) FROM @delivery")[0]
    assert requested_times <= {at for at, decision, _ in rows if decision == "run"}


def test_schedule_actions_require_an_operator_of_its_tenant(harness: ScheduleHarness) -> None:
    schedule = build("report", cron="0 * * * *", handler="job", tenant="acme")
    schedules = Schedules(harness.ledger, {"report": schedule})
    for actor in (Actor("eve", Role.VIEWER), Actor("bob", Role.OPERATOR, tenants=frozenset({"other"}))):
        for action in (
            lambda caller: schedules.run("report", at(3), actor=caller),
            lambda caller: schedules.backfill("report", at(3), at(4), actor=caller),
            lambda caller: schedules.pause("report", reason="x", actor=caller),
            lambda caller: schedules.resume("report", actor=caller),
        ):
            with pytest.raises(Forbidden):
                action(actor)
    assert harness.rows() == []
    assert schedules.run("report", at(3), actor=Actor("ada", Role.OPERATOR, tenants=frozenset({"acme"}))).actor == "ada"


def test_a_schedule_can_be_removed_once_nothing_defines_it(harness: ScheduleHarness) -> None:
    operator = Schedules(harness.ledger, {})
    harness.tick(HOURLY)
    with pytest.raises(Conflict, match="worker"):
        operator.remove("report", reason="retired")
    harness.pass_time(HOUR)
    harness.tick(HOURLY)
    harness.pass_time(2 * HOUR)
    operator.run("report")
    with pytest.raises(Conflict, match="application"):
        Schedules(harness.ledger, {"report": HOURLY}).remove("report", reason="retired")
    for actor in (Actor("ada", Role.VIEWER, "api"), Actor("ada", Role.ADMIN, "api", frozenset({"default"}))):
        with pytest.raises(Forbidden):
            operator.remove("report", reason="retired", actor=actor)

    assert operator.remove("report", reason="retired", actor="ada").timing == "0 * * * *"
    assert operator.list() == []
    assert [occurrence.decision for occurrence in operator.history("report")] == ["edited", "run"]
    assert harness.ask("SELECT actor, reason FROM @audit WHERE action = 'schedule.removed'") == [("ada", "retired")]
    assert harness.work() == 1
    with pytest.raises(NotFound):
        operator.remove("report", reason="retired")

    harness.tick(HOURLY)
    harness.pass_time(HOUR)
    harness.tick(HOURLY)
    assert harness.rows() == ["09:00 run", "11:00 edited", "12:00 run"], "a redefined schedule does not catch up"


def test_retention_deletes_the_history_of_a_removed_schedule(harness: ScheduleHarness) -> None:
    Schedules(harness.ledger, {"report": HOURLY}).run("report")
    Schedules(harness.ledger, {}).remove("report", reason="retired")
    assert harness.rows() == ["08:00 edited"]
    harness.pass_time(500 * DAY)
    purge(harness.ledger, RetentionRules.parse({"delivered": "7d", "identity": "400d"}))
    assert harness.rows() == []


@pytest.mark.promise("schedule-overlap")
def test_next_scheduled_cleanup_waits_for_a_partition_that_is_older_than_the_polled_ones(
    harness: ScheduleHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.ledger.tables.schedules._POLLED_PARTITIONS", 1)
    original_deliver = harness.deliver
    harness.deliver = lambda *due: original_deliver(*due)._replace(destination="notes")  # type: ignore[method-assign]
    hourly = build("notes", cron="0 * * * *", handler="sweep")
    harness.tick(hourly)
    harness.pass_time(HOUR)
    harness.tick(hourly)
    (run,) = harness.reserve(routes=SWEEPS)
    for key in ("large", "small"):
        harness.enqueue(key, handler="cleanup", destination="notes", policy=LONG_LIVED)
    harness.end(run, OK)
    large, small = harness.reserve(2, DAY, SWEEPS)
    harness.end(small, OK)
    harness.pass_time(HOUR)
    harness.change("UPDATE @worker SET seen_at = ?", harness.now)
    harness.tick(hourly)
    assert harness.rows() == ["09:00 run"]
    assert harness.ledger.read_sync(lambda tx: next_wakeup_at(tx, harness.now)) is None
    harness.end(large, OK)
    harness.tick(hourly)
    assert harness.rows() == ["09:00 run", "10:00 run"]


def test_resume_catches_up_on_every_run_that_was_overdue_before_the_pause(
    harness: ScheduleHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.jobs.schedules.service.MAX_DUE_TIMES", 2)
    hourly = build("report", cron="0 * * * *", handler="job", catch_up="all", overlap="allow")
    schedules = Schedules(harness.ledger, {"report": hourly})
    harness.tick(hourly)
    harness.pass_time(3 * HOUR + MINUTE)
    schedules.pause("report", reason="audit")
    schedules.resume("report")
    harness.tick(hourly)
    assert harness.rows() == ["09:00 run", "10:00 run", "11:00 run"]


def test_zero_window_is_refused_unless_catch_up_ignores_it() -> None:
    with pytest.raises(InvalidInput) as raised:
        build("report", every="1h", window=0)
    assert raised.value.param == "window"
    assert build("report", every="1h", window=0, catch_up="skip").window_us == 0


@pytest.mark.promise("schedule-zone")
@pytest.mark.parametrize(
    ("hour", "zone", "catch_up", "runs"),
    [
        (9, "America/New_York", "latest", ["15T09", "16T14", "17T14"]),  # 09:00 there is yet to come, but has run
        (12, "Asia/Tokyo", "skip", ["15T03", "16T03", "17T03"]),  # 12:00 there has passed, but has not run
        (23, "Asia/Tokyo", "latest", ["15T14", "16T14", "17T14"]),
    ],
)
@pytest.mark.slow
def test_change_of_zone_runs_each_local_time_once(
    harness: ScheduleHarness, hour: int, zone: str, catch_up: str, runs: list[str]
) -> None:
    for timezone, hours in [(None, 3), (zone, 54)]:  # the zone changes at 11:00Z
        schedule = build("report", cron=f"0 {hour} * * *", handler="job", timezone=timezone, catch_up=catch_up)
        for _ in range(hours):
            harness.tick(schedule)
            harness.tick(schedule)
            harness.work()
            harness.pass_time(HOUR)
    rows = harness.ask("SELECT due_at, decision FROM @job_occurrence ORDER BY due_at")
    assert [(format_due_time(at)[8:13], decision) for at, decision in rows] == [(run, "run") for run in runs]
