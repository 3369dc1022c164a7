"""The fleet in one look: the worst that is true comes first, and of one tenant nothing of others is counted."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.reads_support import (
    BUSY,
    LEDGERS,
    OK,
    POLICY,
    REFUSED,
    UNSURE,
    LedgerHarness,
    ledger_location,
    opened,
)

from redrive.domain.identity import to_text
from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import HOUR, SECOND
from redrive.health.blockers.records import BlockerCode
from redrive.health.overview import Overview
from redrive.health.situation import HealthLevel, OverallStatus, SystemSummary
from redrive.health.why import Insight
from redrive.ledger.records import Count
from redrive.ledger.tables import destinations
from redrive.ledger.tables.destinations import DestinationRow
from redrive.operations.deliveries.service import Operations
from redrive.operations.pause.pausing import Pausing

MINUTE = 60 * SECOND


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness


def get_situation(harness: LedgerHarness, tenant: str | None = None) -> SystemSummary:
    harness.change("UPDATE @worker SET seen_at = ?", harness.now)
    return Overview(harness.ledger).system_summary(3 * HOUR, tenant=tenant)


@pytest.mark.slow
@pytest.mark.promise("console-says-why")
@pytest.mark.full_except("sqlite")
def test_overview_status_shows_the_most_severe_current_problem(harness: LedgerHarness) -> None:
    assert get_situation(harness).cause is OverallStatus.EMPTY
    harness.attempt(OK, harness.enqueue("a").seq)
    assert get_situation(harness).cause is OverallStatus.FINE
    harness.attempt(REFUSED, harness.enqueue("b").seq)
    situation = get_situation(harness)
    assert (situation.cause, situation.dead, situation.standings[0].total) == (OverallStatus.DYING, 1, 1)
    harness.enqueue("c", destination="other")
    Pausing(harness.ledger).pause(Gate(GateKind.DESTINATION, "other"), reason="moving", actor="ada")
    situation = get_situation(harness)
    assert (situation.cause, situation.standings[0].does, situation.standings[0].waits) == (
        OverallStatus.KEPT_BACK,
        HealthLevel.PAUSED,
        1,
    )
    failing_since = harness.now
    for number in range(5):
        harness.attempt(UNSURE, harness.enqueue(f"d{number}").seq)
    situation = get_situation(harness)
    worst = situation.standings[0]
    assert worst.answers is not None
    assert (situation.cause, worst.destination, worst.does) == (OverallStatus.FAILING, "job", HealthLevel.FAILS)
    assert worst.since_at == failing_since, "since the first failure after the last success, which was the refusal"
    assert worst.answers.category == "timeout_sent"
    harness.enqueue("e", handler="webhook", destination="x")
    harness.change("UPDATE @worker SET routes = ?", '[["job", 1]]')
    assert get_situation(harness).cause is OverallStatus.UNSERVED
    Pausing(harness.ledger).pause(Gate(GateKind.ALL), reason="moving", actor="ada")
    assert get_situation(harness).cause is OverallStatus.PAUSED
    harness.change("UPDATE @worker SET stopped_at = ?", harness.now)
    assert get_situation(harness).cause is OverallStatus.NO_WORKER


@pytest.mark.slow
@pytest.mark.promise("console-says-why")
def test_overview_flags_long_waiting_work_and_paused_tenants(harness: LedgerHarness) -> None:
    harness.attempt(OK, harness.enqueue("done").seq)
    waiting_job = harness.enqueue("waits")
    harness.pass_time(3 * MINUTE)
    assert get_situation(harness).cause is OverallStatus.FINE
    harness.pass_time(2 * MINUTE)
    situation = get_situation(harness)
    (blocker,) = situation.health.blockers
    assert (situation.cause, blocker.since_at, blocker.code) == (
        OverallStatus.WAITS,
        harness.now - 5 * MINUTE,
        BlockerCode.NOT_STARTING,
    )
    Pausing(harness.ledger).pause(Gate(GateKind.TENANT, "acme"), reason="moving", actor="ada")
    for tenant in (None, "acme"):
        situation = get_situation(harness, tenant)
        blocker = next(blocker for blocker in situation.health.blockers if blocker.delivery)
        assert (situation.cause, blocker.code) == (OverallStatus.WAITS, BlockerCode.PAUSED)
        assert (blocker.scope, blocker.name) == ("tenant", "acme")
    harness.cancel(waiting_job.seq)
    situation = get_situation(harness)
    assert (situation.cause, [pause.name for pause in situation.pauses]) == (OverallStatus.WAITS, ["acme"])
    assert not any(blocker.delivery for blocker in situation.health.blockers)
    harness.attempt(OK, harness.enqueue("theirs", tenant="zoe").seq)
    assert get_situation(harness, "zoe").cause is OverallStatus.FINE


def test_history_shows_when_a_destination_began_failing(harness: LedgerHarness) -> None:
    for number in range(3):
        harness.attempt(OK, harness.enqueue(f"good {number}").seq)
    last_success_at = harness.now
    harness.pass_time(HOUR)
    first_failure_at = harness.now
    for number in range(6):
        harness.attempt(BUSY, harness.enqueue(f"bad {number}").seq)
    responses, slices = Overview(harness.ledger).history("job", 2 * HOUR, 4)
    assert (responses.looked, responses.succeeded_at, responses.category, responses.status) == (
        9,
        last_success_at,
        "http_5xx",
        503,
    )
    assert [time_slice.succeeded for time_slice in slices if time_slice.succeeded] == [3]
    assert (slices[-1].failed, slices[-1].in_doubt) == (6, 0)
    assert slices[-1].median_us == slices[-1].most_us == 12_500
    _, slices = Overview(harness.ledger).history("job", 2 * HOUR, failing_since_at=first_failure_at)
    assert (slices[1].at - slices[0].at, slices[-1].failed) == (10 * SECOND, 6), "the last minutes, every 10 s"


@pytest.mark.full_except("sqlite")
def test_overview_shows_a_destinations_errors_even_behind_a_large_backlog(harness: LedgerHarness) -> None:
    for number in range(6):
        harness.attempt(BUSY, harness.enqueue(f"tried {number}").seq)
    for number in range(55):
        harness.enqueue(f"waits {number}")
    worst = get_situation(harness).standings[0]
    assert worst.answers is not None
    assert (worst.does, worst.answers.status, worst.waits > 50) == (HealthLevel.FAILS, 503, True)


@pytest.mark.slow
@pytest.mark.promise("console-tenants")
@pytest.mark.full_except("sqlite")
def test_tenant_backlog_count_is_independent_of_other_tenants(
    harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.ledger.stats.load.MAX_SCANNED", 5)

    def acme_counts() -> tuple[Count, Count, list[tuple[str, int, int, bool]]]:
        situation = get_situation(harness, "acme")
        return (
            situation.due,
            situation.running,
            [(entry.destination, entry.waits, entry.running, entry.more) for entry in situation.standings],
        )

    def waiting_count(destination: str, tenant: str | None = None) -> tuple[int, bool]:
        (summary,) = Overview(harness.ledger).destinations(tenant=tenant, only=destination)
        return summary.waits, summary.more

    row = DestinationRow("dst_1", "acme", "bank", None, "https://example.com/", 1, "{}", None, None, 0, 0)
    harness.ledger.transact_sync(lambda tx, now: destinations.insert(tx, row, ["**"], POLICY))
    harness.enqueue("runs", destination="job")
    harness.reserve(1)
    for number in range(2):
        harness.enqueue(f"mine {number}", handler="webhook", destination="dst_1")
    harness.enqueue("later", handler="webhook", destination="dst_1", delay_us=HOUR)
    Pausing(harness.ledger).hold(to_text("dlv", harness.enqueue("held").delivery_id), reason="wait")
    Pausing(harness.ledger).pause(Gate(GateKind.DESTINATION, "dst_1"), reason="moving", actor="ada")
    before = acme_counts()
    assert before == (Count(2), Count(1), [("dst_1", 3, 0, False)])
    for number in range(9):
        harness.enqueue(f"theirs {number}", tenant="zoe", destination="two")
    assert acme_counts() == before
    assert waiting_count("dst_1") == (3, False), "of everybody's, that of its tenant is looked at"
    assert waiting_count("one") == (0, True), "not counted: it may be behind those that were looked at"
    assert get_situation(harness, "zoe").due == Count(6, more=True)
    assert harness.reserve(1)
    assert get_situation(harness, "zoe").running == Count(1, more=True), "however much waits"


@pytest.mark.slow
@pytest.mark.promise("console-tenants")
@pytest.mark.full_except("postgres")
def test_tenant_overview_excludes_other_tenants(harness: LedgerHarness) -> None:
    harness.attempt(REFUSED, harness.enqueue("mine", tenant="acme", destination="one").seq)
    before = get_situation(harness, "acme")
    for number in range(7):
        harness.attempt(REFUSED, harness.enqueue(f"theirs {number}", tenant="zoe", destination="one").seq)
        harness.enqueue(f"waits {number}", tenant="zoe", destination="two")
    after = get_situation(harness, "acme")
    assert (after.cause, after.due, after.running, after.standings) == (
        before.cause,
        before.due,
        before.running,
        before.standings,
    )
    assert get_situation(harness).dead == 8
    assert get_situation(harness, "nobody").cause is OverallStatus.EMPTY


def test_deliveries_are_found_by_key_or_event_id(harness: LedgerHarness) -> None:
    harness.publish("A-1", ["d1"])
    harness.enqueue("A-1")
    harness.enqueue("A-1", tenant="zoe")
    operations = Operations(harness.ledger)
    matches = operations.find_by_key("A-1", ["acme"])
    assert sorted((view.tenant, view.handler) for view in matches) == [("acme", "job"), ("acme", "webhook")]
    event = next(view.event_id for view in matches if view.event_id)
    assert [view.handler for view in operations.find_by_key(event, ["acme"])] == ["webhook"]
    assert operations.find_by_key(event, ["zoe"]) == operations.find_by_key("A-2", ["acme", "zoe"]) == []


@pytest.mark.parametrize("max_candidates", [20_000, 0])
def test_search_by_key_misses_no_handler(harness: LedgerHarness, monkeypatch, max_candidates: int) -> None:
    monkeypatch.setattr("redrive.operations.deliveries.key_lookup._MAX_CANDIDATE_IDS", max_candidates)
    monkeypatch.setattr("redrive.operations.deliveries.key_lookup._NEWEST_DELIVERIES", 1)
    harness.cancel(harness.enqueue("A-2", handler="never-deployed").seq)
    handlers = [f"step-{number:02}" for number in range(60)]
    for handler in handlers:
        harness.enqueue("A-1", handler=handler)
    operations = Operations(harness.ledger)
    for tenants in (None, ["acme"]):
        assert sorted(view.handler for view in operations.find_by_key("A-1", tenants)) == handlers
        assert [view.handler for view in operations.find_by_key("A-2", tenants)] == ["never-deployed"]


@pytest.mark.slow
def test_overview_lists_a_destination_as_failing_only_for_unresolved_failures_in_the_time_window(
    harness: LedgerHarness,
) -> None:
    def fail(destination: str) -> None:
        for number in range(6):
            harness.attempt(REFUSED, harness.enqueue(f"{destination} {number}", destination=destination).seq)

    fail("old")
    harness.pass_time(2 * HOUR)
    fail("new")
    insight = Insight(harness.ledger)
    for lately, expected in (("1h", ["new"]), ("3h", ["new", "old"])):
        assert [state.destination for state in insight.overview(lately=lately).destinations] == expected
    assert sorted(failing.destination for failing in insight.failing_destinations()) == ["new", "old"]
    assert insight.overview(lately="3h", tenant="zoe").destinations == ()
    harness.change("UPDATE @dead_letter SET state = 'discarded' WHERE destination = 'new'")
    assert [failing.destination for failing in insight.failing_destinations()] == ["old"]
