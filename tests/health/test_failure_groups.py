"""Current failures: grouping, states, stuck tenants, scope, and large backlogs."""

import asyncio
import json
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.support.console_rig import ConsoleRig, console_rig
from tests.support.exposition import read
from tests.support.failing_jobs import ACME, BUG, HANDLERS, RETRIES, enqueue, wait, work
from tests.support.hangs import report_hang
from tests.support.reads_support import BUSY, LEDGERS, OK, REFUSED, ledger_location

from redrive.domain.actor import Actor, Role
from redrive.domain.delivery import Disposition
from redrive.domain.outcome import Category, Flag, Outcome, OutcomeKind
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.errors import NotFound
from redrive.health.failures import snapshot
from redrive.health.failures.records import FailureGroup
from redrive.health.metrics import parse_metrics
from redrive.health.overview import Overview
from redrive.health.situation import HealthLevel, OverallStatus
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.ledger.statements import sql
from redrive.operations.limits.scopes import scope_options
from redrive.runtime.failure_counter import IDLE_RECHECK_US, FailureCounter

FATAL = replace(BUG, kind=OutcomeKind.PERMANENT)


@pytest.fixture(params=LEDGERS)
def rig(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(ledger_location(request, tmp_path)) as instance:
        yield instance


def groups(rig: ConsoleRig, **arguments: Any) -> tuple[FailureGroup, ...]:
    return rig.app.failures.list(**arguments).groups


def states(rig: ConsoleRig) -> dict[str, str]:
    return {group.name: group.state for group in groups(rig)}


def assert_filters_select_each_group(rig: ConsoleRig) -> None:
    for group in groups(rig):
        filters: Any = group.filters
        unfinished = DeliveryFilter(dispositions=(Disposition.WAITING, Disposition.LEASED), **filters)
        waiting = rig.app.operations.search(unfinished).items
        dead = rig.app.operations.dead_letters(DeadLetterFilter(**filters)).items
        assert (len(waiting), len(dead)) == (group.waiting, group.dead), group


@pytest.mark.slow
@pytest.mark.promise("failures-until-gone")
def test_group_covers_waiting_and_dead_jobs_until_its_backlog_is_gone(rig: ConsoleRig) -> None:
    started_at = rig.desk.now
    work(rig, BUG, 4)
    work(rig, FATAL, 2, tenant="zoe")
    work(rig, replace(BUG, location="shop.py:41 in refund"), 1)
    enqueue(rig, 1, delay_us=DAY)
    group, other = groups(rig)
    assert (group.kind, group.name, group.error, group.message, group.state) == (
        "handler",
        "job",
        "KeyError",
        "x",
        "failing",
    )
    assert (group.waiting, group.dead, other.waiting, group.can_recover) == (4, 2, 1, False)
    assert (group.first_seen_at, group.last_seen_at) == (started_at + 1_000, started_at + 2_000)
    assert [(tenant.tenant, tenant.count) for tenant in group.top_tenants] == [("acme", 4), ("zoe", 2)]
    assert (group.series, group.trend) == ((0,) * 11 + (6,), "rising")
    assert rig.app.operations.show(group.example).tenant == "zoe"
    assert_filters_select_each_group(rig)

    wait(rig, 10 * MINUTE)
    leases = rig.desk.reserve(5)
    assert (rig.app.failures.get(group.id).waiting, rig.app.failures.get(group.id).trend) == (4, "falling")
    rig.desk.end_all([rig.desk.closing(lease, OK) for lease in leases])
    work(rig, OK, 1, tenant="zoe")
    (group,) = groups(rig)
    assert (group.waiting, group.dead, group.state, group.can_recover) == (0, 2, "recovered", True)
    rig.desk.change("UPDATE @dead_letter SET state = 'discarded'")
    with pytest.raises(NotFound):
        rig.app.failures.get(group.id)


@pytest.mark.slow
def test_transient_failures_snoozes_and_throttling_are_not_failing(rig: ConsoleRig) -> None:
    for _ in range(6):
        work(rig, BUG, 1)
        work(rig, OK, 2)
    work(rig, BUG, 2, handler="mail")
    retry = Outcome(OutcomeKind.RETRYABLE, Category.RETRY_REQUESTED)
    work(rig, retry, 9, handler="sync")
    work(rig, replace(retry, flags=Flag.SNOOZED | Flag.TOLD_TO_WAIT, retry_after_us=HOUR), 9, handler="bill")
    wait(rig, MINUTE)
    assert states(rig) == {"job": "retrying", "mail": "retrying", "sync": "retrying"}


@pytest.mark.parametrize(("jobs", "when_quiet"), [(3, "failing"), (5, "recovered")])
def test_bug_in_some_jobs_stays_failing_while_others_succeed(rig: ConsoleRig, jobs: int, when_quiet: str) -> None:
    work(rig, BUG, jobs)
    for backoff_s in (8, 16):
        work(rig, OK, 3)
        wait(rig, backoff_s * SECOND)
        work(rig, BUG)
    wait(rig, 10 * SECOND)
    work(rig, OK, 3)
    (group,) = groups(rig)
    assert (group.state, group.partial, group.can_recover) == ("failing", True, False)
    wait(rig, 5 * MINUTE)
    assert states(rig) == {"job": when_quiet}


def test_another_tenants_success_is_no_evidence_of_a_fix(rig: ConsoleRig) -> None:
    work(rig, FATAL, 6)
    for tenant, state in (("zoe", "failing"), ("acme", "recovered")):
        wait(rig, 2 * MINUTE)
        work(rig, OK, 1, tenant=tenant)
        assert states(rig) == {"job": state}


@pytest.mark.slow
@pytest.mark.parametrize("other_failure", [FATAL, BUG], ids=["replayed", "retried"])
@pytest.mark.parametrize("tenants", ["aaaaaa", "abcdef"], ids=["one_tenant", "many_tenants"])
def test_recovering_another_group_is_no_evidence_of_a_fix(
    rig: ConsoleRig, tenants: str, other_failure: Outcome
) -> None:
    for tenant in tenants:
        work(rig, FATAL, 1, tenant=tenant)
    work(rig, replace(other_failure, location="shop.py:41 in load"), 1, tenant="a")
    wait(rig, 2 * MINUTE)
    if other_failure is FATAL:
        recovery = rig.app.recover(location="shop.py in load", allow_in_doubt=True, reason="fixed", attended=True)
        assert recovery.replay is not None
        rig.app.releases._step(recovery.replay.id)
    work(rig, OK)
    report = json.dumps([["attempts", "job", "", "delivered ok", 1]])
    rig.desk.ledger.transact_sync(lambda tx, now: tx.run(sql("work_counter_add"), (report, 0, now + SECOND)))
    assert [(group.dead, group.state) for group in groups(rig)] == [(6, "failing")]
    work(rig, OK, 1, tenant="a")
    assert states(rig) == {"job": "recovered"}


def test_older_failures_of_a_fixed_tenant_do_not_hide_a_failing_one(rig: ConsoleRig) -> None:
    work(rig, FATAL, 9, tenant="zoe")
    wait(rig, 5 * MINUTE)
    work(rig, FATAL, 3)
    for tenant, state in (("zoe", "failing"), ("acme", "recovered")):
        wait(rig, 10 * SECOND)
        work(rig, OK, 1, tenant=tenant)
        assert states(rig) == {"job": state}


@pytest.mark.slow_except("sqlite")
def test_handler_is_not_ready_to_recover_while_its_jobs_fail_in_a_tenant_group(rig: ConsoleRig) -> None:
    rig.desk.worker = rig.desk.register("old", app_version="1")
    work(rig, FATAL, 5, tenant="zoe")
    wait(rig, 5 * MINUTE)
    rig.desk.worker = rig.desk.register("new", app_version="2")
    for handler in HANDLERS[:3]:
        work(rig, FATAL, 4, handler=handler, tenant="acme")
    for tenant, state in (("zoe", "failing"), ("acme", "recovered")):
        wait(rig, 3 * SECOND)
        for handler in HANDLERS[:3]:
            work(rig, OK, 1, handler=handler, tenant=tenant)
        assert states(rig) == {"job": state, "acme": state}
        assert {group.can_recover for group in groups(rig)} == {state == "recovered"}


@pytest.mark.slow
def test_valid_event_is_no_evidence_that_invalid_ones_can_be_recovered(rig: ConsoleRig) -> None:
    rig.destination("crm")
    for outcome in (Outcome(OutcomeKind.PERMANENT, Category.PAYLOAD_INVALID), OK):
        wait(rig, MINUTE)
        rig.publish()
        rig.work(outcome)
    assert [(group.state, group.can_recover) for group in groups(rig)] == [("inactive", False)]


@pytest.mark.slow_except("sqlite")
@pytest.mark.parametrize(
    ("jobs", "succeeding", "state"), [(2, "zoe", "failing"), (1, "zoe", "retrying"), (2, "acme", "retrying")]
)
def test_tenant_whose_jobs_are_all_told_to_wait_is_failing(
    rig: ConsoleRig, jobs: int, succeeding: str, state: str
) -> None:
    told_to_wait = Outcome(OutcomeKind.RETRYABLE, Category.RETRY_REQUESTED, retry_after_us=HOUR)
    work(rig, told_to_wait, jobs)
    work(rig, told_to_wait, 1, tenant="zoe")
    for expected in ("retrying", state):
        wait(rig, 2 * MINUTE)
        work(rig, OK, 1, tenant=succeeding)
        assert states(rig) == {"job": expected}


def test_new_version_offers_recovery_until_the_job_fails_on_it(rig: ConsoleRig) -> None:
    rig.desk.worker = rig.desk.register("old", app_version="1")
    work(rig, BUG, 5)
    rig.desk.register("restarted", app_version="1")
    rig.desk.register("other service", routes='[["mail",1]]', app_version="9")
    assert groups(rig)[0].new_version is None
    new_worker = rig.desk.register("new", app_version="2")
    work(rig, BUG, 1)  # the old worker runs until the deployment ends
    assert [(group.state, group.new_version, group.can_recover) for group in groups(rig)] == [("failing", "2", True)]
    rig.desk.worker = new_worker
    work(rig, BUG, 1)
    assert not groups(rig)[0].can_recover


@pytest.mark.slow
def test_destination_keeps_its_backlog_and_recover_button_after_one_success(rig: ConsoleRig) -> None:
    crm = rig.destination("crm", policy=RETRIES)
    rig.publish(6)
    rig.work(BUSY)
    (group,) = groups(rig)
    assert (group.kind, group.name, group.tenant, group.status, group.state) == (
        "destination",
        "crm",
        "acme",
        503,
        "failing",
    )
    assert_filters_select_each_group(rig)
    rig.desk.pass_time(1)
    rig.tested("crm", "ada")
    assert states(rig) == {"crm": "recovered"}
    rig.publish()
    rig.work(BUSY)
    assert states(rig) == {"crm": "failing"}
    rig.publish()
    rig.work(OK)
    (row,) = Overview(rig.app.ledger).system_summary(HOUR).standings
    assert (row.does, row.failure_state, row.backoff) == (HealthLevel.WORKS, "recovered", 7)
    assert f"/recover?destination={crm}" in rig.browser().get(f"/destinations/{crm}").text


@pytest.mark.slow
@pytest.mark.parametrize(("count", "unproven"), [(2, "inactive"), (6, "failing")])
def test_destination_seems_fixed_only_after_a_success_of_the_failed_event_type(
    rig: ConsoleRig, count: int, unproven: str
) -> None:
    rig.destination("crm")
    rig.publish(count, event_type="order.paid")
    rig.work(BUSY)
    for event_type, state in (("user.added", unproven), ("order.paid", "recovered")):
        wait(rig, MINUTE)
        rig.publish(event_type=event_type)
        rig.work(OK)
        assert states(rig) == {"crm": state}


@pytest.mark.slow
def test_tenant_seems_fixed_only_after_successes_of_most_of_its_failed_work(rig: ConsoleRig) -> None:
    for handler in HANDLERS[:3]:
        work(rig, FATAL, 3, handler=handler, tenant="acme")
    for handler, state in zip(HANDLERS, ("failing", "recovered"), strict=False):
        wait(rig, MINUTE)
        work(rig, OK, 1, handler=handler, tenant="acme")
        assert states(rig) == {"acme": state}


@pytest.mark.slow
def test_tenant_that_fails_in_several_handlers_is_one_group(rig: ConsoleRig) -> None:
    for handler in HANDLERS:
        work(rig, replace(BUG, location=f"{handler}.py:1 in run"), 2, handler=handler)
        work(rig, OK, 1, handler=handler, tenant="zoe")
    (group,) = groups(rig)
    assert (group.kind, group.name, group.state, group.waiting, group.handler_count) == (
        "tenant",
        "acme",
        "failing",
        8,
        4,
    )
    work(rig, replace(BUG, location="job.py:1 in run"), 1, tenant="zoe")
    assert states(rig) == {"acme": "failing", "job": "retrying"}
    assert_filters_select_each_group(rig)


@pytest.mark.slow
@pytest.mark.parametrize("error", ["Error", "Exception"])
def test_plain_errors_of_one_tenant_keep_their_handlers_and_functions(rig: ConsoleRig, error: str) -> None:
    for handler in HANDLERS:
        work(rig, replace(BUG, error=error, location=f"{handler}.py:1 in run"), 2, handler=handler)
    assert {(group.name, group.filters["location"]) for group in groups(rig)} == {
        (handler, f"{handler}.py in run") for handler in HANDLERS
    }


def test_outage_of_all_tenants_is_grouped_by_handler(rig: ConsoleRig) -> None:
    for handler in HANDLERS:
        for tenant in "abcde":
            enqueue(rig, 1, handler=handler, tenant=tenant)
    work(rig, BUG)
    assert states(rig) == dict.fromkeys(HANDLERS, "failing")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("limit", "reason"),
    [({"concurrency": 2}, "concurrency"), ({"rate": "1/h"}, "rate"), ({}, "paused"), ({"rate": "1/s"}, None)],
)
def test_tenant_is_stuck_if_its_due_jobs_cannot_start(
    rig: ConsoleRig, limit: dict[str, Any], reason: str | None
) -> None:
    if limit:
        rig.app.limits.set(ACME, **limit)
    else:
        rig.app.pause(**scope_options(ACME), reason="moving")
    enqueue(rig, 9)
    running = len(rig.desk.reserve(9, lease_us=10 * MINUTE))
    wait(rig, 29 * SECOND)
    assert groups(rig) == ()
    wait(rig, 2 * SECOND)
    running += len(rig.desk.reserve(9))
    found = [(group.name, group.state, group.stuck_reason, group.waiting) for group in groups(rig)]
    assert found == ([("acme", "stuck", reason, 9 - running)] if reason else [])
    assert groups(rig, tenant="acme") == groups(rig)
    assert groups(rig, tenant="zoe") == ()
    assert Overview(rig.app.ledger).system_summary(HOUR).cause is (
        OverallStatus.WAITS if reason else OverallStatus.FINE
    )
    rig.app.pause(handler="job", as_is=True, reason="deploying")
    assert groups(rig) == ()


@pytest.mark.parametrize("jobs", [10, 12])
def test_tenant_whose_hanging_jobs_fill_every_slot_is_stuck(rig: ConsoleRig, jobs: int) -> None:
    enqueue(rig, jobs)
    leases = rig.desk.reserve(10, lease_us=10 * MINUTE)
    wait(rig, MINUTE)
    assert groups(rig) == (), "long jobs are not a hang"
    report_hang(rig.app, leases)
    assert [(group.name, group.stuck_reason) for group in groups(rig)] == [("acme", "hanging")]


def test_why_predicts_no_drain_while_hanging_jobs_fill_every_slot(rig: ConsoleRig) -> None:
    enqueue(rig, 10)
    leases = rig.desk.reserve(10, lease_us=10 * MINUTE)
    enqueue(rig, 2, tenant="zoe")
    assert rig.app.insight.why().goes_on
    wait(rig, MINUTE)
    report_hang(rig.app, leases)
    overall, other_tenant = rig.app.insight.why(), rig.app.insight.why(tenant="zoe")
    assert [(why.goes_on, why.also[0].code) for why in (overall, other_tenant)] == [(False, "hanging")] * 2
    assert "acme" in overall.also[0].text
    assert "acme" not in repr(other_tenant)


def test_tenant_with_a_few_long_jobs_is_stuck_only_while_a_worker_has_free_slots(rig: ConsoleRig) -> None:
    enqueue(rig, 5, tenant="zoe")
    rig.desk.reserve(5, lease_us=10 * MINUTE)
    enqueue(rig, 7)
    leases = rig.desk.reserve(5, lease_us=10 * MINUTE)
    wait(rig, MINUTE)
    report_hang(rig.app, leases)
    assert groups(rig) == ()
    rig.desk.register("idle")
    assert [group.stuck_reason for group in groups(rig)] == ["hanging"]


def test_tenant_whose_jobs_usually_take_long_is_not_stuck(rig: ConsoleRig) -> None:
    rig.app.limits.set(ACME, concurrency=1)
    enqueue(rig, 3)
    (lease,) = rig.desk.reserve()
    rig.desk.end_all([rig.desk.closing(lease, OK)._replace(duration_us=2 * MINUTE)])
    rig.desk.reserve(lease_us=10 * MINUTE)
    wait(rig, 3 * MINUTE)
    assert groups(rig) == ()
    wait(rig, 2 * MINUTE)
    assert states(rig) == {"acme": "stuck"}


def test_restricted_user_sees_only_their_tenant_and_event_types(rig: ConsoleRig) -> None:
    rig.destination("crm")
    rig.publish(2, event_type="order.paid")
    rig.publish(3, event_type="user.added")
    rig.work(REFUSED)
    work(rig, BUG, 1)
    acme = Actor("ada", Role.VIEWER, tenants=frozenset({"acme"}))
    before = groups(rig, actor=acme)
    work(rig, OK, 2, tenant="zoe")
    work(rig, BUG, 9, tenant="zoe")
    assert groups(rig, actor=acme) == before
    assert all(group.filters["tenant"] == "acme" for group in before)
    orders = Actor("ada", Role.VIEWER, event_types=("order.*",))
    assert [(group.name, group.waiting, group.dead) for group in groups(rig, actor=orders)] == [("crm", 0, 2)]


@pytest.mark.slow
@pytest.mark.promise("failures-admit-incomplete")
def test_large_backlog_is_incomplete_until_a_worker_stores_a_snapshot(
    rig: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    def health() -> list[tuple[HealthLevel, bool]]:
        return [(row.does, row.assessed) for row in Overview(rig.app.ledger).destinations() if row.tenant]

    def refresh() -> None:
        snapshot.refresh_snapshot(rig.app.ledger, threading.Event())

    for name in "abc":
        rig.destination(name)
    rig.publish(5)
    rig.work(REFUSED)
    work(rig, BUG, 5)
    exact, metrics = rig.app.failures.list(), read(rig.app.metrics()).metrics["redrive_open_dead_letters"]
    assert [group.kind for group in rig.app.failures.list(limit=2).groups] == ["handler", "destination"]
    for limits in ("LIVE_LIMITS", "TENANT_LIMITS"):
        monkeypatch.setattr(snapshot, limits, snapshot.LIVE_LIMITS._replace(failed=4))
    monkeypatch.setattr("redrive.ledger.stats.failures._NEWEST", 1)
    bounded = rig.app.failures.list()
    assert (bounded.complete, {group.more for group in bounded.groups}) == (False, {True})
    assert (HealthLevel.WORKS, True) not in health()
    listing, healthy = (rig.browser().get(f"/destinations{query}").text for query in ("", "?status=healthy"))
    assert [(rig.ids[name] in listing, rig.ids[name] in healthy) for name in "abc"] == [(True, False)] * 3

    refresh()
    assert rig.app.failures.list() == exact
    assert health() == [(HealthLevel.FAILS, True)] * 3
    assert Overview(rig.app.ledger).destinations(tenant="acme", only=rig.ids["a"])[0].does is HealthLevel.FAILS
    assert read(rig.app.metrics()).metrics["redrive_open_dead_letters"] == metrics
    assert groups(rig, tenant="zoe") == ()
    rig.app.pause(handler="job", as_is=True, reason="fixing")
    wait(rig, 5 * SECOND)
    refresh()
    assert (rig.app.failures.list().as_of_at, groups(rig)[0].paused) == (exact.as_of_at, True)
    wait(rig, 5 * MINUTE)
    assert not rig.app.failures.list().complete

    monkeypatch.undo()
    refresh()
    assert rig.desk.ask("SELECT part FROM @failure_snapshot") == []


@pytest.mark.slow
def test_every_failing_destination_is_assessed(rig: ConsoleRig) -> None:
    for number in range(120):
        enqueue(rig, 1, destination=f"service {number}")
    work(rig, BUG)
    assert [row.does for row in Overview(rig.app.ledger).destinations()] == [HealthLevel.FAILS] * 120
    assert len(Overview(rig.app.ledger).system_summary(HOUR).standings) == 120


def test_metrics_keep_a_small_old_dead_letter_beside_larger_ones(
    rig: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.health.failures.survey.MAX_DEAD_LETTER_TOTALS", 2)
    small = 'o"neill \\'
    work(rig, FATAL, 1, tenant=small)
    wait(rig, DAY)
    for size, tenant in enumerate("abc", 3):
        work(rig, FATAL, size, tenant=tenant)
    text = rig.app.metrics()
    page = read(text)
    assert page.all("redrive_open_dead_letters", "by", "handler", "tenant") == {
        ("handler", "job", ""): 13,
        ("tenant", "", "c"): 5,
        ("tenant", "", small): 1,
    }
    assert page("redrive_open_dead_letter_age_seconds", tenant=small) == pytest.approx(86_400)
    assert page.all("redrive_open_dead_letter_series_omitted", "by") == {("tenant",): 2}
    assert page.all("redrive_failure_deliveries", "handler", "state") == {("job", "failing"): 13}
    metrics = {metric["name"]: metric for metric in json.loads(json.dumps(parse_metrics(text), allow_nan=False))}
    assert metrics.keys() == page.metrics.keys()
    assert metrics["redrive_open_dead_letters"]["samples"][-1]["labels"]["tenant"] == small


def test_new_failure_is_added_to_the_snapshot_between_full_counts(
    rig: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshot, "LIVE_LIMITS", snapshot.LIVE_LIMITS._replace(failed=4))
    monkeypatch.setattr(snapshot, "_DUTY_CYCLE", 1e-6)
    work(rig, FATAL, 6)
    snapshot.refresh_snapshot(rig.app.ledger, threading.Event())
    counted_at = rig.desk.now
    for _ in range(2):
        wait(rig, 11 * SECOND)
        work(rig, FATAL, 5, handler="mail")
        snapshot.refresh_snapshot(rig.app.ledger, threading.Event())
    report = rig.app.failures.list()
    assert (report.as_of_at, report.total, report.active) == (counted_at, 2, 2)
    assert [(group.name, group.dead, group.more) for group in report.groups] == [("mail", 10, True), ("job", 6, False)]


@pytest.mark.parametrize("trigger", ["on_outcomes", "on_new_work", "time"])
def test_idle_worker_surveys_a_small_backlog_again_only_after_activity_or_a_long_wait(rig, monkeypatch, trigger):
    def has_snapshot_after(duration_us):
        wait(rig, duration_us)
        asyncio.run(counter.run_once())
        return rig.app.failures.list().complete

    monkeypatch.setattr(snapshot, "LIVE_LIMITS", snapshot.LIVE_LIMITS._replace(failed=4))
    counter = FailureCounter(rig.app.ledger, every_s=5)
    asyncio.run(counter.run_once())
    work(rig, FATAL, 6)
    assert not has_snapshot_after(11 * SECOND)
    if trigger != "time":
        getattr(counter, trigger)()
    assert has_snapshot_after(IDLE_RECHECK_US if trigger == "time" else SECOND)
    assert has_snapshot_after(120 * SECOND), "a snapshot is renewed without activity"
