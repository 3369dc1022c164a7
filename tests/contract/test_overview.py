"""The fleet in one look: the worst that is true comes first, and of one tenant nothing of others is counted."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.reads_support import BUSY, LEDGERS, OK, POLICY, REFUSED, UNSURE, Desk, opened, place

from redrive.domain.gates import Gate, GateKind
from redrive.domain.identity import to_text
from redrive.domain.units import HOUR, SECOND
from redrive.insight.overview import Overview
from redrive.insight.situation import HealthLevel, OverallStatus, SystemSummary
from redrive.ledger.records import Count
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tables.destinations import DestinationRow
from redrive.operations.operator_api import Operations
from redrive.operations.pausing import Pausing

MINUTE = 60 * SECOND


@pytest.fixture(params=LEDGERS)
def desk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Desk]:
    with opened(place(request, tmp_path)) as made:
        yield made


def look(desk: Desk, tenant: str | None = None) -> SystemSummary:
    desk.change("UPDATE @worker SET seen_at = ?", desk.now)
    return Overview(desk.ledger).situation(3 * HOUR, tenant=tenant)


@pytest.mark.promise("console-says-why")
@pytest.mark.full_except("sqlite")
def test_each_cause_is_said_while_it_is_the_worst(desk: Desk) -> None:
    assert look(desk).cause is OverallStatus.EMPTY
    desk.attempt(OK, desk.enqueue("a").seq)
    assert look(desk).cause is OverallStatus.FINE
    desk.attempt(REFUSED, desk.enqueue("b").seq)
    found = look(desk)
    assert (found.cause, found.dead, found.standings[0].dead) == (OverallStatus.DYING, 1, {"http_4xx": 1})
    desk.enqueue("c", destination="other")
    Pausing(desk.ledger).pause(Gate(GateKind.DESTINATION, "other"), reason="moving", actor="ada")
    found = look(desk)
    assert (found.cause, found.worst and found.worst.does, found.worst and found.worst.waits) == (
        OverallStatus.KEPT_BACK,
        HealthLevel.PAUSED,
        1,
    )
    began = desk.now
    for number in range(5):
        desk.attempt(UNSURE, desk.enqueue(f"d{number}").seq)
    found = look(desk)
    worst = found.worst
    assert worst is not None
    assert worst.answers is not None
    assert (found.cause, worst.destination, worst.does) == (OverallStatus.FAILING, "job", HealthLevel.FAILS)
    assert worst.since_at == began, "since the first failure after the last success, which was the refusal"
    assert (worst.answers.category, worst.answers.workers) == ("timeout_sent", 1)
    desk.enqueue("e", handler="webhook", destination="x")
    desk.change("UPDATE @worker SET routes = ?", '[["job", 1]]')
    assert look(desk).cause is OverallStatus.UNSERVED
    Pausing(desk.ledger).pause(Gate(GateKind.ALL), reason="moving", actor="ada")
    assert look(desk).cause is OverallStatus.PAUSED
    desk.change("UPDATE @worker SET stopped_at = ?", desk.now)
    assert look(desk).cause is OverallStatus.NO_WORKER


@pytest.mark.promise("console-says-why")
def test_all_is_not_well_while_due_work_waits_for_long_or_a_tenant_is_paused(desk: Desk) -> None:
    desk.attempt(OK, desk.enqueue("done").seq)
    waits = desk.enqueue("waits")
    desk.pass_time(4 * MINUTE)
    assert look(desk).cause is OverallStatus.FINE
    desk.pass_time(MINUTE)
    found = look(desk)
    assert found.stuck is not None
    assert (found.cause, found.stuck.since_at, found.stuck.reason.code) == (
        OverallStatus.WAITS,
        desk.now - 5 * MINUTE,
        "in_line",
    )
    Pausing(desk.ledger).pause(Gate(GateKind.TENANT, "acme"), reason="moving", actor="ada")
    for tenant in (None, "acme"):
        found = look(desk, tenant)
        assert found.stuck is not None
        assert (found.cause, found.stuck.reason.code, found.stuck.reason.over) == (
            OverallStatus.WAITS,
            "paused",
            "tenant acme",
        )
    desk.cancel(waits.seq)
    found = look(desk)
    assert (found.cause, found.stuck, [pause.name for pause in found.pauses]) == (OverallStatus.WAITS, None, ["acme"])
    desk.attempt(OK, desk.enqueue("theirs", tenant="zoe").seq)
    assert look(desk, "zoe").cause is OverallStatus.FINE


def test_a_history_tells_since_when_a_destination_fails(desk: Desk) -> None:
    for number in range(3):
        desk.attempt(OK, desk.enqueue(f"good {number}").seq)
    good = desk.now
    desk.pass_time(HOUR)
    bad = desk.now
    for number in range(6):
        desk.attempt(BUSY, desk.enqueue(f"bad {number}").seq)
    answers, slices = Overview(desk.ledger).history("job", 2 * HOUR, 4)
    assert (answers.looked, answers.succeeded_at, answers.category, answers.status) == (9, good, "http_5xx", 503)
    assert bad < (answers.failing_since_at or 0) <= bad + SECOND
    assert [one.succeeded for one in slices if one.succeeded] == [3]
    assert (slices[-1].failed, slices[-1].in_doubt) == (6, 0)
    assert slices[-1].median_us == slices[-1].most_us == 12_500
    _, slices = Overview(desk.ledger).history("job", 2 * HOUR, failing_since_at=answers.failing_since_at)
    assert (slices[1].at - slices[0].at, slices[-1].failed) == (10 * SECOND, 6), "the last minutes, every 10 s"


@pytest.mark.full_except("sqlite")
def test_what_a_destination_answered_is_told_though_its_newest_deliveries_wait(desk: Desk) -> None:
    for number in range(6):
        desk.attempt(BUSY, desk.enqueue(f"tried {number}").seq)
    for number in range(55):
        desk.enqueue(f"waits {number}")
    worst = look(desk).worst
    assert worst is not None
    assert worst.answers is not None
    assert (worst.does, worst.answers.status, worst.waits > 50) == (HealthLevel.FAILS, 503, True)


@pytest.mark.promise("console-tenants")
@pytest.mark.full_except("sqlite")
def test_what_waits_of_a_tenant_is_counted_however_much_others_have(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.ledger.stats.load.LOOKED", 5)

    def acme() -> tuple[Count, Count, list[tuple[str, int, int, bool]]]:
        found = look(desk, "acme")
        return (
            found.due,
            found.running,
            [(one.destination, one.waits, one.running, one.more) for one in found.standings],
        )

    def standing(destination: str, tenant: str | None = None) -> tuple[int, bool]:
        (found,) = Overview(desk.ledger).destinations(tenant=tenant, only=destination)
        return found.waits, found.more

    row = DestinationRow("dst_1", "acme", "bank", None, "https://example.com/", 1, "{}", None, None, 0, 0)
    desk.ledger.transact_sync(lambda tx, now: registry.insert(tx, row, ["**"], POLICY))
    desk.enqueue("runs", destination="job")
    desk.reserve(1)
    for number in range(2):
        desk.enqueue(f"mine {number}", handler="webhook", destination="dst_1")
    desk.enqueue("later", handler="webhook", destination="dst_1", delay_us=HOUR)
    Pausing(desk.ledger).hold(to_text("dlv", desk.enqueue("held").delivery_id), reason="wait")
    Pausing(desk.ledger).pause(Gate(GateKind.DESTINATION, "dst_1"), reason="moving", actor="ada")
    before = acme()
    assert before == (Count(2), Count(1), [("dst_1", 3, 0, False)])
    for number in range(9):
        desk.enqueue(f"theirs {number}", tenant="zoe", destination="two")
    assert acme() == before
    assert standing("dst_1") == (3, False), "of everybody's, that of its tenant is looked at"
    assert standing("one") == (0, True), "not counted: it may be behind those that were looked at"
    assert look(desk, "zoe").due == Count(6, more=True)
    assert desk.reserve(1)
    assert look(desk, "zoe").running == Count(1, more=True), "however much waits"


@pytest.mark.promise("console-tenants")
@pytest.mark.full_except("postgres")
def test_a_tenants_look_counts_nothing_of_others(desk: Desk) -> None:
    desk.attempt(REFUSED, desk.enqueue("mine", tenant="acme", destination="one").seq)
    before = look(desk, "acme")
    for number in range(7):
        desk.attempt(REFUSED, desk.enqueue(f"theirs {number}", tenant="zoe", destination="one").seq)
        desk.enqueue(f"waits {number}", tenant="zoe", destination="two")
    after = look(desk, "acme")
    assert (after.cause, after.due, after.running, after.standings, after.others) == (
        before.cause,
        before.due,
        before.running,
        before.standings,
        before.others,
    )
    assert look(desk).dead == 8
    assert look(desk, "nobody").cause is OverallStatus.EMPTY


def test_deliveries_are_found_by_what_their_producer_calls_them(desk: Desk) -> None:
    desk.publish("A-1", ["d1"])
    desk.enqueue("A-1")
    desk.enqueue("A-1", tenant="zoe")
    operations = Operations(desk.ledger)
    found = operations.find_by_key("A-1", ["acme"])
    assert sorted((view.tenant, view.handler) for view in found) == [("acme", "job"), ("acme", "webhook")]
    event = next(view.event_id for view in found if view.event_id)
    assert [view.handler for view in operations.find_by_key(event, ["acme"])] == ["webhook"]
    assert operations.find_by_key(event, ["zoe"]) == operations.find_by_key("A-2", ["acme", "zoe"]) == []
