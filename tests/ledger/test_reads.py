"""What people see: one delivery and its timeline, searches and counts, the status of a ledger."""

import contextlib
import json
import re
import sqlite3
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from dataclasses import fields, replace
from pathlib import Path
from typing import Any

import pytest
from tests.support.reads_support import (
    BUSY,
    LEDGERS,
    OK,
    OWN_FAULT,
    POLICY,
    REFUSED,
    SHUTDOWN,
    START,
    UNSURE,
    Churn,
    LedgerHarness,
    ledger_location,
    opened,
)
from tests.support.wording import mentions

from redrive import __version__
from redrive.domain.delivery import MAX_RECORDED_DUPLICATES, DeadLetterState, Disposition, HoldReason
from redrive.domain.identity import delivery_id, from_text, to_text
from redrive.domain.outcome import Category, Flag, Outcome, OutcomeKind
from redrive.domain.units import HOUR, SECOND
from redrive.errors import InvalidInput, NotFound
from redrive.ledger.integrity.clock_repair import repair_clock
from redrive.ledger.queries import builder, search, timeline
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.ledger.queries.schema import compile_statement
from redrive.ledger.records import Count, DeadLetterView, DeliveryView, TimelineEntry, format_iso, format_span
from redrive.ledger.sqlite.statements import sql as sqlite_text
from redrive.ledger.statements import sql
from redrive.ledger.stats import status
from redrive.ledger.stats.status import StatusView

T0 = "2027-01-15T08:00:00.000000Z"


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness


@pytest.fixture(scope="module", params=LEDGERS)
def shared_deliveries(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[LedgerHarness]:
    """As ``mixed``, for tests that only look."""
    with opened(ledger_location(request, tmp_path_factory.mktemp("shelf"))) as ledger_harness:
        yield create_deliveries(ledger_harness)


@pytest.fixture(scope="module", params=LEDGERS)
def shared_dead_letters(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[LedgerHarness]:
    """As ``graves``, for tests that only look."""
    with opened(ledger_location(request, tmp_path_factory.mktemp("yard"))) as ledger_harness:
        yield create_dead_letters(ledger_harness)


only_sqlite = pytest.mark.parametrize("harness", ["sqlite"], indirect=True)


def entries(harness: LedgerHarness, seq: int) -> list[TimelineEntry]:
    return harness.ledger.read_sync(lambda tx: timeline.timeline(tx, seq))


def kinds(harness: LedgerHarness, seq: int) -> list[str]:
    return [entry.kind for entry in entries(harness, seq)]


def deliveries(harness: LedgerHarness, **filters: Any) -> list[DeliveryView]:
    return harness.ledger.read_sync(
        lambda tx: search.search_deliveries(tx, DeliveryFilter(**filters), limit=1000)
    ).items


def keys(harness: LedgerHarness, **filters: Any) -> list[str]:
    return [item.key for item in deliveries(harness, **filters)]


def find_dead_letters(harness: LedgerHarness, **filters: Any) -> list[DeadLetterView]:
    return harness.ledger.read_sync(lambda tx: search.search_dead(tx, DeadLetterFilter(**filters), limit=1000)).items


def get_status(harness: LedgerHarness, **options: Any) -> StatusView:
    return harness.ledger.read_sync(
        lambda tx: status.status(tx, harness.now, host_now=options.pop("host_now", harness.now))
    )


# --- records -----------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("us", "text"),
    [
        (0, "1970-01-01T00:00:00.000000Z"),
        (START, T0),
        (START + 1, "2027-01-15T08:00:00.000001Z"),
        (-1, "1969-12-31T23:59:59.999999Z"),
        (253402300799999999, "9999-12-31T23:59:59.999999Z"),
        (253402300800000000, "+10000-01-01T00:00:00.000000Z"),
        (253402300800000000 + 60 * 86_400_000_000, "+10000-03-01T00:00:00.000000Z"),
        (2**63 - 1, "+294247-01-10T04:00:54.775807Z"),
        (-62135596800000001, "0000-12-31T23:59:59.999999Z"),
    ],
)
def test_times_are_iso_8601_with_microseconds(us: int, text: str) -> None:
    assert format_iso(us) == text


@pytest.mark.parametrize(
    ("us", "text"),
    [
        (0, "0 us"),
        (999, "999 us"),
        (12_500, "12.5 ms"),
        (2_000_000, "2 s"),
        (59_400_000, "59.4 s"),
        (60_000_000, "1 min"),
        (90_000_000, "1 min 30 s"),
        (3_600_000_000, "1 h"),
        (5_400_000_000, "1 h 30 min"),
        (187_200_000_000, "2 d 4 h"),
        (-2_000_000, "-2 s"),
    ],
)
def test_durations_are_formatted_readably(us: int, text: str) -> None:
    assert format_span(us) == text


def walk(value: Any) -> Iterator[Any]:
    if isinstance(value, dict):
        for item in value.values():
            yield from walk(item)
    elif isinstance(value, list):
        for item in value:
            yield from walk(item)
    else:
        yield value


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_query_results_serialize_to_json_with_iso_times_safe_integers_and_no_payload(harness: LedgerHarness) -> None:
    churn = Churn(harness, 3)
    for _ in range(300):
        churn.step()
    secret = harness.enqueue("secret", b'"PAYLOAD"').seq
    harness.kill([REFUSED])

    def read_all(tx: Any) -> list[Any]:
        seqs = sorted({*churn.seqs, secret})
        records: list[Any] = [status.status(tx, harness.now)]
        records += search.search_deliveries(tx, DeliveryFilter(), limit=1000).items
        records += search.search_dead(tx, DeadLetterFilter(state=None), limit=1000).items
        records += search.count_dead(tx, DeadLetterFilter(state=None))
        for seq in seqs:
            records += [timeline.load_delivery(tx, seq), *timeline.load_attempts(tx, seq), *timeline.timeline(tx, seq)]
        return records

    records = harness.ledger.read_sync(read_all)
    assert len({type(item) for item in records}) == 6
    for item in records:
        printed_record = json.loads(json.dumps(item.as_dict()))
        assert set(printed_record) == {f.name for f in fields(item)}
        for name, value in printed_record.items():
            if (name == "at" or name.endswith("_at")) and value is not None:
                assert value.endswith("Z"), name
                assert len(value) == 27
        for value in walk(printed_record):
            assert not isinstance(value, int) or abs(value) <= 2**53
            assert "PAYLOAD" not in str(value)


# --- one delivery ------------------------------------------------------------------------------------


@pytest.mark.promise("identity-printed", "job-scope")
def test_a_delivery_is_found_by_its_printed_id(harness: LedgerHarness) -> None:
    job = harness.enqueue("a", scope="shop 1", priority=1, delay_us=5 * SECOND)
    text = to_text("dlv", job.delivery_id)
    for spelled in (text, text.upper(), f" {text}\n"):
        assert harness.ledger.read_sync(lambda tx, s=spelled: timeline.resolve_seq(tx, s)) == job.seq
    view = harness.ledger.read_sync(lambda tx: timeline.load_delivery(tx, job.seq)).as_dict()
    assert view == {
        "id": text,
        "handler": "job",
        "tenant": "acme",
        "scope": "shop 1",
        "destination": "job",
        "key": "a",
        "event_id": None,
        "event_type": None,
        "event_key": None,
        "disposition": "waiting",
        "hold": None,
        "generation": 0,
        "attempt": 0,
        "max_attempts": 3,
        "deadline_at": format_iso(START + HOUR + 5 * SECOND),
        "available_at": format_iso(START + 5 * SECOND),
        "fence": 0,
        "lane": "fresh",
        "priority": 1,
        "last_category": None,
        "ambiguous": False,
        "cancel_requested": False,
        "deferrals": 0,
        "first_queued_at": T0,
        "first_due_at": format_iso(START + 5 * SECOND),
        "content_type": "application/json",
        "envelope_version": 1,
        "policy_version": str(POLICY.version),
        "worker": None,
        "started_at": None,
        "lease_expires_at": None,
        "effect": "none",
        "last_error": None,
        "last_status": None,
        "last_location": None,
        "ambiguity": None,
        "throttled": 0,
        "lock": None,
        "sequence": None,
        "event_version": None,
    }


def test_unknown_or_malformed_id_raises_a_helpful_error(harness: LedgerHarness) -> None:
    missing = to_text("dlv", bytes(16))
    with pytest.raises(NotFound, match=missing) as caught:
        harness.ledger.read_sync(lambda tx: timeline.resolve_seq(tx, missing))
    assert caught.value.hint
    for text in ("", "dlv_", "evt_" + "0" * 26, "42", "dlv_" + "z" * 26, "dlv_" + "u" * 26):
        with pytest.raises(InvalidInput):
            harness.ledger.read_sync(lambda tx, t=text: timeline.resolve_seq(tx, t))
    for read in (timeline.load_delivery, timeline.timeline):
        with pytest.raises(NotFound):
            harness.ledger.read_sync(lambda tx, r=read: r(tx, 7))


@pytest.mark.promise("receiver-duplicate")
def test_attempt_records_show_outcome_details(harness: LedgerHarness) -> None:
    (seq,) = harness.publish("e1", ["dst_1"])
    throttled = replace(BUSY, status=429, category=Category.HTTP_429, retry_after_us=7 * SECOND, excerpt="slow down")
    harness.attempt(throttled)
    harness.attempt(replace(OK, flags=Flag.RECEIVER_DUPLICATE | Flag.RESPONSE_TRUNCATED))
    first, second = harness.ledger.read_sync(lambda tx: timeline.load_attempts(tx, seq))
    assert first.as_dict() == {
        "id": first.id,
        "number": 1,
        "generation": 0,
        "fence": 1,
        "worker": "w1",
        "started_at": T0,
        "ended_at": format_iso(START + 10_000),
        "duration_us": 12_500,
        "outcome": "retryable",
        "category": "http_429",
        "status": 429,
        "retry_after_us": 7 * SECOND,
        "next_at": format_iso(START + 10_000 + 7 * SECOND),
        "deferrals": 0,
        "flags": ["told_to_wait"],
        "excerpt": "slow down",
        "error": None,
        "location": None,
        "message": None,
        "stack": [],
    }
    assert len(from_text("att", first.id)) == 16
    assert first.id != second.id
    assert second.flags == ("receiver_duplicate", "response_truncated")


# --- the timeline ------------------------------------------------------------------------------------


@pytest.mark.promise("ledger-every-decision", "timeline-complete", "contract-on-postgresql")
def test_timeline_lists_the_full_history_in_order(harness: LedgerHarness) -> None:
    (seq,) = harness.publish("e1", ["dst_1"])
    harness.attempt(replace(BUSY, status=500, retry_after_us=2 * SECOND))
    harness.attempt(UNSURE)
    harness.attempt(BUSY)
    harness.pass_time(SECOND)
    harness.redrive(seq)
    harness.attempt(replace(OK, flags=Flag.RECEIVER_DUPLICATE))
    descriptions = [(entry.kind, entry.text) for entry in entries(harness, seq)]
    assert descriptions == [
        ("accepted", "accepted for event order.paid: up to 3 attempts until 2027-01-15T09:00:00.000000Z"),
        ("reserved", "attempt 1 of 3 started by w1"),
        ("attempt", "attempt 1 of 3 ended retryable: http_5xx, 500, after 12.5 ms"),
        (
            "retry",
            "next attempt at 2027-01-15T08:00:02.010000Z because http_500, attempt 1 of 3, Retry-After 2 s",
        ),
        ("reserved", "attempt 2 of 3 started by w1"),
        ("attempt", "attempt 2 of 3 ended unknown: timeout_sent, after 12.5 ms"),
        ("retry", "next attempt at 2027-01-15T08:00:06.020000Z because timeout_sent, attempt 2 of 3"),
        ("reserved", "attempt 3 of 3 started by w1"),
        ("attempt", "attempt 3 of 3 ended retryable: http_5xx, 503, after 12.5 ms"),
        (
            "dead_letter",
            "dead letter 1: attempts_exhausted after 3 attempts, last http_5xx; it may still have taken effect",
        ),
        ("generation", "replayed as generation 1: up to 2 attempts until 2027-01-15T09:00:07.030000Z"),
        ("reserved", "attempt 1 of 2 started by w1"),
        ("attempt", "attempt 1 of 2 ended delivered: ok, 200, after 12.5 ms (receiver reported duplicate)"),
    ]
    timeline_entries = entries(harness, seq)
    assert [entry.at for entry in timeline_entries] == sorted(entry.at for entry in timeline_entries)
    assert [entry.facts["generation"] for entry in timeline_entries] == [0] * 10 + [1] * 3
    assert timeline_entries[3].as_dict() == {
        "at": format_iso(START + 10_000),
        "kind": "retry",
        "text": descriptions[3][1],
        "facts": {
            "generation": 0,
            "fence": 1,
            "number": 1,
            "next_at": format_iso(START + 10_000 + 2 * SECOND),
            "because": "http_500",
            "retry_after_us": 2 * SECOND,
        },
    }
    assert timeline_entries[9].facts["state"] == "redriven"
    assert timeline_entries[10].facts["replay_id"].startswith("gen_")
    assert timeline_entries[10].facts["parent"] == 0


@pytest.mark.promise("timeline-complete")
def test_timeline_shows_the_running_attempt_and_its_worker(harness: LedgerHarness) -> None:
    seq = harness.enqueue("a", delay_us=SECOND).seq
    assert entries(harness, seq)[0].text.endswith(f", due {format_iso(START + SECOND)}")
    harness.pass_time(SECOND)
    harness.reserve()
    last = entries(harness, seq)[-1]
    assert last.kind == "leased"
    assert re.fullmatch(r"attempt 1 of 3 .* w1, .* 2027-01-15T08:00:31.000000Z", last.text)
    assert last.facts["worker"] == "w1"
    view = harness.ledger.read_sync(lambda tx: timeline.load_delivery(tx, seq))
    assert (view.worker, view.started_at) == ("w1", harness.now)


@pytest.mark.promise("ledger-duplicates-listed", "timeline-complete")
def test_timeline_lists_duplicate_enqueues_up_to_a_limit_then_counts_them(harness: LedgerHarness) -> None:
    seq = harness.enqueue("a").seq
    for n in range(MAX_RECORDED_DUPLICATES):
        harness.pass_time(1)
        harness.enqueue("a", b"[]" if n == 1 else b"{}")
    assert kinds(harness, seq) == ["accepted", "duplicate", "conflict", *["duplicate"] * 6]
    assert "library, tests" in entries(harness, seq)[1].text
    for body in (b"{}", b"{}", b"[]"):
        harness.enqueue("a", body)
    last = entries(harness, seq)[-1]
    assert last.kind == "repeats"
    assert mentions(last.text, "3 more", "2", "same payload", "1 conflicts")
    assert last.facts == {"generation": 0, "duplicates": 2, "conflicts": 1}


@pytest.mark.promise("ledger-deferrals-coalesced", "timeline-complete")
def test_consecutive_requeues_without_an_attempt_are_one_timeline_entry(harness: LedgerHarness) -> None:
    seq = harness.enqueue("a").seq
    harness.kill([OWN_FAULT, OWN_FAULT, OWN_FAULT, SHUTDOWN, OWN_FAULT, BUSY, SHUTDOWN, SHUTDOWN])
    deferrals = [
        (entry.kind, entry.text.partition(": ")[2], entry.facts["count"])
        for entry in entries(harness, seq)
        if "count" in entry.facts
    ]
    assert deferrals == [
        ("deferred", "own_fault (3 times)", 3),
        ("interrupted", "shutdown", 1),
        ("deferred", "own_fault", 1),
        ("interrupted", "shutdown (2 times)", 2),
    ]
    harness.pass_time(5 * SECOND)
    harness.reserve()
    assert entries(harness, seq)[-2].facts["count"] == 2, "the open reservation is not a deferral"


@pytest.mark.promise("timeline-complete")
def test_timeline_shows_holds_cancellations_and_outcomes_reported_after_lease_expiry(harness: LedgerHarness) -> None:
    (held,) = harness.publish("e1", ["dst_1"])
    harness.hold("dst_1", True)
    harness.pass_time(SECOND)
    harness.hold("dst_1", False)
    harness.cancel(held)
    texts = [entry.text for entry in entries(harness, held)][1:]
    assert texts == ["held by ada: maintenance", "released by ada: maintenance", "cancelled by ada: not needed"]
    cancel_requested = harness.enqueue("asked").seq
    (lease,) = harness.reserve()
    harness.cancel(cancel_requested)
    harness.end(lease, BUSY)
    assert kinds(harness, cancel_requested) == ["accepted", "reserved", "cancel_requested", "attempt", "cancelled"]
    late = harness.enqueue("late").seq
    (lease,) = harness.reserve(lease_us=SECOND)
    harness.pass_time(2 * SECOND)
    harness.reap()
    assert entries(harness, late)[2].text.startswith("attempt 1 of 3 ended unknown: worker_lost")
    harness.end(lease, OK)
    assert entries(harness, late)[-1].text.endswith("accepted: delivered (ok)")
    harness.end(lease, UNSURE)
    harness.end(lease, REFUSED)
    assert entries(harness, late)[-1].text.endswith("evidence: permanent (http_4xx)")
    expired_unreaped = harness.enqueue("tardy").seq
    (lease,) = harness.reserve(lease_us=SECOND)
    harness.pass_time(2 * SECOND)
    harness.end(lease, OK)
    assert entries(harness, expired_unreaped)[-1].text.endswith("(after its lease had expired)")
    aged = harness.enqueue("aged").seq
    harness.pass_time(HOUR)
    harness.reap()
    _, expiry, dead_letter = entries(harness, aged)
    assert mentions(expiry.text, "maximum age", "waiting", "age")
    assert mentions(dead_letter.text, "dead letter 1", "age_exhausted", "0 attempts", "age")


# --- searches ----------------------------------------------------------------------------------------


@pytest.fixture
def with_deliveries(harness: LedgerHarness) -> LedgerHarness:
    """Deliveries a to h, and one for each thing that a filter can ask for."""
    return create_deliveries(harness)


def create_deliveries(harness: LedgerHarness) -> LedgerHarness:
    harness.enqueue("a", tenant="t1", scope="s1", handler="job")
    harness.kill([OK])
    harness.enqueue("b", tenant="t1", scope="s2")
    harness.kill([REFUSED])
    harness.pass_time(SECOND)
    harness.enqueue("c", tenant="t2", destination="other")
    harness.kill([BUSY, BUSY, BUSY])
    harness.publish("d", ["dst_1"], tenant="t1")
    harness.hold("dst_1", True)
    (sent,) = harness.publish("e", ["dst_2"], "order.sent", tenant="t2")
    harness.cancel(sent)
    harness.enqueue("f", tenant="t2")
    harness.kill([UNSURE])
    harness.enqueue("g", tenant="t1")
    assert len(harness.reserve()) == 1
    harness.enqueue("h", tenant="t2", delay_us=HOUR)
    return harness


NO_REDRIVE = "rdr_" + "0" * 26
"""Those that there are, are in the tests of redrives."""
FILTERS: list[tuple[dict[str, Any], str]] = [
    ({}, "hgfedcba"),
    ({"tenant": "t1"}, "gdba"),
    ({"tenant": "t1", "scope": "s2"}, "b"),
    ({"scope": "s1"}, "a"),
    ({"destination": "dst_1"}, "d"),
    ({"handler": "webhook"}, "ed"),
    ({"handler": "nobody"}, ""),
    ({"dispositions": [Disposition.WAITING]}, "hfd"),
    ({"dispositions": [Disposition.WAITING, Disposition.LEASED]}, "hgfd"),
    ({"dispositions": [Disposition.LEASED]}, "g"),
    ({"dispositions": [Disposition.DEAD]}, "cb"),
    ({"dispositions": [Disposition.DEAD], "tenant": "t2"}, "c"),
    ({"dispositions": [Disposition.DELIVERED, Disposition.CANCELLED]}, "ea"),
    ({"dispositions": []}, ""),
    ({"dispositions": list(Disposition)}, "hgfedcba"),
    ({"held": True}, "d"),
    ({"held": False, "tenant": "t1"}, "gba"),
    ({"hold": HoldReason.DESTINATION_DISABLED}, "d"),
    ({"hold": HoldReason.DESTINATION_DISABLED, "dispositions": [Disposition.DEAD]}, ""),
    ({"event_type": "order.paid"}, "d"),
    ({"event_types": ["invoice.*", "order.paid"]}, "d"),
    ({"event_types": []}, ""),
    ({"event_key": "e"}, "e"),
    ({"event_key": "e", "tenant": "t2"}, "e"),
    ({"event_key": "e", "tenant": "t1"}, ""),
    ({"key": "b"}, "b"),
    ({"key": "b", "tenant": "t1", "handler": "job"}, "b"),
    ({"key": "b", "tenant": "t2", "handler": "job"}, ""),
    ({"key": "d", "tenant": "t1", "handler": "webhook"}, "d"),
    ({"category": "http_5xx"}, "c"),
    ({"ambiguous": True}, "fc"),
    ({"ambiguous": False, "tenant": "t2", "handler": "job"}, "h"),
    ({"until": START + SECOND}, "ba"),
    ({"since": START + SECOND}, "hgfedc"),
    ({"since": START + SECOND, "until": START + SECOND + 20_001}, "c"),
    ({"since": START + HOUR}, ""),
    ({"due_at": START + HOUR}, "f"),
    ({"accepted_until": START + SECOND, "until": START + HOUR}, "ba"),
    ({"accepted_since": START + SECOND, "since": START}, "hgfedc"),
    ({"active_since": START + SECOND}, "hgfedc"),
    ({"active_since": START + HOUR}, ""),
    ({"dead_since": START + SECOND}, "c"),
    ({"dead_until": START + SECOND}, "b"),
    ({"dead_since": START, "dispositions": [Disposition.WAITING]}, ""),
    ({"cause": "permanent"}, "b"),
    ({"status": 400}, "b"),
    ({"error": "-", "location": "-"}, "hgfedcba"),
    ({"location": "%"}, ""),
    ({"response_lost": True}, "f"),
    ({"generation": 1}, ""),
    ({"lock": "a", "sequence": "a"}, ""),
    ({"redrive": NO_REDRIVE}, ""),
    ({"tenant": "' OR 1 = 1 --"}, ""),
]


@pytest.mark.promise("search-keyset", "job-scope")
@pytest.mark.parametrize(("filters", "expected_keys"), FILTERS)
def test_each_filter_returns_its_matches_newest_first(
    shared_deliveries: LedgerHarness, filters: dict[str, Any], expected_keys: str
) -> None:
    assert "".join(keys(shared_deliveries, **filters)) == expected_keys


def test_every_delivery_filter_field_has_a_test_case() -> None:
    assert {name for filters, _ in FILTERS for name in filters} == {f.name for f in fields(DeliveryFilter)}


@pytest.mark.full_except("sqlite")
def test_search_and_lookup_by_id_return_the_same_delivery_fields(with_deliveries: LedgerHarness) -> None:
    for item in deliveries(with_deliveries):
        seq = with_deliveries.ledger.read_sync(lambda tx, i=item.id: timeline.resolve_seq(tx, i))
        assert with_deliveries.ledger.read_sync(lambda tx, s=seq: timeline.load_delivery(tx, s)) == item


@pytest.mark.slow
def test_search_for_unfinished_deliveries_gives_the_same_results_on_a_large_backlog(
    with_deliveries: LedgerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(builder, "LIVE_DRIVES", 1)
    assert "".join(keys(with_deliveries, dispositions=[Disposition.WAITING, Disposition.LEASED])) == "hgfd"


@only_sqlite
def test_time_filters_work_after_the_clock_was_set_back(harness: LedgerHarness) -> None:
    harness.pass_time(HOUR)
    harness.enqueue("ahead")
    harness.now -= HOUR
    repair_clock(harness.ledger, "ada")
    harness.enqueue("after")
    assert keys(harness, since=START + HOUR) == ["ahead"]
    assert keys(harness, until=START + HOUR) == ["after"]
    assert keys(harness) == ["after", "ahead"]


@pytest.mark.promise("search-keyset")
@pytest.mark.parametrize("limit", [1, 2, 3, 8, 9])
@pytest.mark.full_except("sqlite")
def test_pages_join_without_a_gap_or_a_repeat_while_rows_arrive(with_deliveries: LedgerHarness, limit: int) -> None:
    with_deliveries.pass_time(SECOND)
    started_at = with_deliveries.now
    for filters, expected_keys in (
        (DeliveryFilter(), "hgfedcba"),
        (DeliveryFilter(dispositions=[Disposition.DEAD]), "cb"),
        (DeliveryFilter(dispositions=[Disposition.WAITING], until=started_at), "hfd"),
        (DeliveryFilter(tenant="t1", since=START, until=started_at), "gdba"),
    ):
        found_keys, after = "", None
        for _ in range(20):
            page = with_deliveries.ledger.read_sync(
                lambda tx, f=filters, cursor=after: search.search_deliveries(tx, f, cursor, limit)
            )
            found_keys += "".join(item.key for item in page.items)
            assert len(page.items) <= limit
            with_deliveries.enqueue(f"later {len(found_keys)} {expected_keys} {limit}", tenant="t1", delay_us=HOUR)
            after = page.next
            if after is None:
                break
        assert found_keys == expected_keys


@pytest.mark.promise("search-keyset")
@pytest.mark.full_except("sqlite")
def test_a_cursor_that_was_tampered_with_is_refused(with_deliveries: LedgerHarness) -> None:
    page = with_deliveries.ledger.read_sync(lambda tx: search.search_deliveries(tx, DeliveryFilter(), limit=2))
    cursor = page.next
    assert cursor is not None
    dead_cursor = with_deliveries.ledger.read_sync(lambda tx: search.search_dead(tx, DeadLetterFilter(), limit=1)).next
    forged = [cursor[:n] + ("A" if c != "A" else "B") + cursor[n + 1 :] for n, c in enumerate(cursor)]
    for text in [*forged, "", "7", "é", cursor + "=", cursor[:-1], cursor + cursor, f" {cursor}", dead_cursor]:
        with pytest.raises(InvalidInput) as caught:
            with_deliveries.ledger.read_sync(lambda tx, t=text: search.search_deliveries(tx, DeliveryFilter(), t))
        assert caught.value.param == "after"
    for limit in (0, -1, 1001, True):
        with pytest.raises(InvalidInput):
            with_deliveries.ledger.read_sync(
                lambda tx, n=limit: search.search_deliveries(tx, DeliveryFilter(), None, n)
            )


def query_plan(harness: LedgerHarness, statement: Any) -> list[str]:
    text, values = harness.ledger.read_sync(lambda tx: compile_statement(tx, statement))
    with contextlib.closing(sqlite3.connect(harness.path)) as conn:
        return [row[3] for row in conn.execute(f"EXPLAIN QUERY PLAN {text}", values)]


@pytest.mark.promise("search-keyset")
@only_sqlite
@pytest.mark.parametrize("analyzed", [False, True])
@pytest.mark.parametrize(
    ("filters", "index"),
    [
        ({"tenant": "t1"}, "SEARCH delivery USING INDEX delivery_by_tenant"),
        ({"destination": "dst_1"}, "SEARCH delivery USING INDEX delivery_by_destination"),
        ({"tenant": "t1", "scope": "s1"}, "SEARCH delivery USING INDEX delivery_by_tenant"),
        ({"tenant": "t1", "event_key": "d"}, "SEARCH delivery USING INDEX delivery_by_event"),
        (
            {"tenant": "t1", "handler": "job", "key": "a"},
            "SEARCH delivery USING INTEGER PRIMARY KEY (rowid=?)",
        ),
        ({"since": START + SECOND}, "SEARCH delivery USING INTEGER PRIMARY KEY (rowid>?"),
        ({"dispositions": [Disposition.LEASED]}, "SCAN delivery_state USING INDEX delivery_state_leased"),
        (
            {"dispositions": [Disposition.LEASED], "tenant": "t1"},
            "SCAN delivery_state USING INDEX delivery_state_leased",
        ),
        ({"dispositions": [Disposition.WAITING]}, "USING INDEX delivery_state_deadline"),
        ({"held": True, "destination": "dst_1"}, "USING INDEX delivery_state_deadline"),
        ({"dispositions": [Disposition.DEAD]}, "sqlite_autoindex_dead_letter_1"),
        ({"dispositions": [Disposition.DEAD], "destination": "x"}, "sqlite_autoindex_dead_letter_1"),
    ],
)
@pytest.mark.full_except("filters2-SEARCH delivery USING INDEX delivery_by_tenant-False-sqlite")
def test_common_searches_start_from_an_index(
    with_deliveries: LedgerHarness, filters: dict[str, Any], index: str, analyzed: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.ledger.queries.builder._is_small", lambda *arguments: False)
    if analyzed:
        with contextlib.closing(sqlite3.connect(with_deliveries.path)) as conn:
            conn.execute("ANALYZE")
            conn.commit()
    statement = with_deliveries.ledger.read_sync(
        lambda tx: search.delivery_statement(tx, DeliveryFilter(**filters), 1000, 50)
    )
    steps = query_plan(with_deliveries, statement)
    assert index in steps[0]
    assert not any(step.split()[:2] == ["SCAN", "delivery"] for step in steps)
    # Statistics of a table with one row make a scan of it look free, and it is.
    assert analyzed or not any("SCAN" in step for step in steps[1:])


@only_sqlite
@pytest.mark.parametrize("scope", ["tenant", "destination"])
def test_search_of_a_small_tenant_or_destination_starts_from_its_index(
    with_deliveries: LedgerHarness, scope: str
) -> None:
    filters = DeliveryFilter(dispositions=[Disposition.WAITING], **{scope: "small"})
    statement = with_deliveries.ledger.read_sync(lambda tx: search.delivery_statement(tx, filters, 1000, 50))
    assert f"USING INDEX delivery_by_{scope}" in query_plan(with_deliveries, statement)[0]


@only_sqlite
def test_listing_the_newest_deliveries_uses_the_primary_key_without_sorting(with_deliveries: LedgerHarness) -> None:
    statement = with_deliveries.ledger.read_sync(lambda tx: search.delivery_statement(tx, DeliveryFilter(), 1000, 50))
    steps = query_plan(with_deliveries, statement)
    assert steps[0] == "SEARCH delivery USING INTEGER PRIMARY KEY (rowid<?)"
    assert "USE TEMP B-TREE FOR ORDER BY" not in steps


# --- dead letters ------------------------------------------------------------------------------------


@pytest.fixture
def with_dead_letters(harness: LedgerHarness) -> LedgerHarness:
    return create_dead_letters(harness)


def create_dead_letters(harness: LedgerHarness) -> LedgerHarness:
    for n in range(3):
        harness.enqueue(f"a{n}", tenant="t1", scope=f"s{n}", destination="d1")
        harness.kill([REFUSED])
    harness.pass_time(SECOND)
    harness.enqueue("b", tenant="t2", destination="d1")
    harness.kill([BUSY, UNSURE, BUSY])
    harness.publish("c", ["d2"], "order.sent", tenant="t1")
    harness.kill([REFUSED])
    replayed = harness.enqueue("d", tenant="t2", destination="d1").seq
    harness.kill([REFUSED])
    harness.redrive(replayed)
    harness.kill([Outcome(OutcomeKind.PERMANENT, Category.GONE)])
    return harness


JOB_A0, JOB_D = to_text("dlv", delivery_id("job", "t1", "a0")), to_text("dlv", delivery_id("job", "t2", "d"))
DEAD_FILTERS: list[tuple[dict[str, Any], int]] = [
    ({"error": "-", "location": "-"}, 6),
    ({"error": "KeyError"}, 0),
    ({"response_lost": True, "ambiguous": False}, 0),
    ({"lock": "a", "sequence": "a"}, 0),
    ({}, 6),
    ({"state": None}, 7),
    ({"state": DeadLetterState.REDRIVEN}, 1),
    ({"state": DeadLetterState.DISCARDED}, 0),
    ({"tenant": "t1"}, 4),
    ({"scope": "s1"}, 1),
    ({"destination": "d1"}, 5),
    ({"destination": "d1", "cause": "permanent"}, 4),
    ({"destination": "d1", "cause": "permanent", "category": "gone"}, 1),
    ({"handler": "webhook"}, 1),
    ({"event_type": "order.sent"}, 1),
    ({"event_type": "order.none"}, 0),
    ({"event_types": ["invoice.*", "order.*"]}, 1),
    ({"event_types": ["invoice.*"]}, 0),
    ({"ambiguous": True}, 1),
    ({"status": 400}, 4),
    ({"generation": 0}, 5),
    ({"generation": 1}, 1),
    ({"key": "d"}, 1),
    ({"event_key": "none"}, 0),
    ({"dead_until": START + SECOND}, 3),
    ({"dead_since": START + SECOND}, 3),
    ({"accepted_since": START + HOUR}, 0),
    ({"accepted_until": START + HOUR}, 6),
    ({"until": START + SECOND}, 3),
    ({"since": START + SECOND}, 3),
    ({"since": START + SECOND, "tenant": "t1"}, 1),
    ({"deliveries": [JOB_A0, JOB_D]}, 2),
    ({"deliveries": [JOB_A0, JOB_D], "state": None}, 3),
    ({"deliveries": [JOB_A0, JOB_D], "tenant": "t2", "since": START + SECOND}, 1),
    ({"redrive": NO_REDRIVE}, 0),
]


@pytest.mark.promise("cli-dead-count")
@pytest.mark.parametrize(("filters", "count"), DEAD_FILTERS)
def test_dead_letter_list_and_count_agree_for_every_filter(
    shared_dead_letters: LedgerHarness, filters: dict[str, Any], count: int
) -> None:
    dead_letters = find_dead_letters(shared_dead_letters, **filters)
    assert len(dead_letters) == count
    assert [letter.number for letter in dead_letters] == sorted(
        (dead_letter.number for dead_letter in dead_letters), reverse=True
    )
    counts = shared_dead_letters.ledger.read_sync(lambda tx: search.count_dead(tx, DeadLetterFilter(**filters)))
    groups = Counter((dead_letter.destination, dead_letter.cause, dead_letter.category) for dead_letter in dead_letters)
    assert {(group.destination, group.cause, group.category): group.count for group in counts} == groups
    for group in counts:
        died = [
            dead_letter.died_at
            for dead_letter in dead_letters
            if (dead_letter.destination, dead_letter.cause, dead_letter.category)
            == (group.destination, group.cause, group.category)
        ]
        assert (group.oldest_at, group.newest_at) == (min(died), max(died))
    assert [group.count for group in counts] == sorted((group.count for group in counts), reverse=True)


@pytest.mark.full_except("sqlite")
def test_dead_letter_count_matches_the_list_for_any_time_range(harness: LedgerHarness) -> None:
    """Times decide near the ends of what is asked for, and keys alone between them."""
    for number in range(6):
        harness.enqueue(f"a{number}")
        harness.kill([REFUSED])
        harness.pass_time(HOUR // 2)
    for since, until in [(0, None), (1, None), (3, None), (1, 5), (2, 3), (None, 4), (6, None)]:
        when = {"since": since, "until": until}
        filters = {name: START + at * HOUR // 2 for name, at in when.items() if at is not None}
        counts = harness.ledger.read_sync(lambda tx, f=filters: search.count_dead(tx, DeadLetterFilter(**f)))
        assert (
            sum(group.count for group in counts)
            == len(find_dead_letters(harness, **filters))
            == (until or 6) - (since or 0)
        )


@pytest.mark.slow
@pytest.mark.full_except("postgres")
def test_dead_letter_search_with_a_scan_limit_pages_to_the_same_results(shared_dead_letters: LedgerHarness) -> None:
    for filters, count in [({}, 6), ({"tenant": "t1"}, 4), ({"ambiguous": True}, 1), ({"event_type": "order.sent"}, 1)]:
        dead_filter, dead_letters, after = DeadLetterFilter(**filters), list[DeadLetterView](), None
        while True:
            page = shared_dead_letters.ledger.read_sync(
                lambda tx, f=dead_filter, cursor=after: search.search_dead_bounded(tx, f, cursor, 50, 2)
            )
            dead_letters, after = dead_letters + page.items, page.next
            if after is None:
                break
        assert dead_letters == find_dead_letters(shared_dead_letters, **filters)
        assert shared_dead_letters.ledger.read_sync(lambda tx, f=dead_filter: search.count_bounded(tx, f, 50)) == Count(
            count
        )
    assert shared_dead_letters.ledger.read_sync(lambda tx: search.count_bounded(tx, DeadLetterFilter(), 5)) == Count(
        5, more=True
    )
    assert shared_dead_letters.ledger.read_sync(
        lambda tx: search.count_bounded(tx, DeadLetterFilter(ambiguous=False), 2)
    ).more


@pytest.mark.slow
def test_delivery_search_with_a_scan_limit_pages_to_the_same_results(shared_deliveries: LedgerHarness) -> None:
    waiting = {"dispositions": [Disposition.WAITING, Disposition.LEASED], "error": "-"}
    for filters in ({}, {"tenant": "t2"}, {"destination": "other"}, {"dispositions": [Disposition.CANCELLED]}, waiting):
        delivery_filter, views, after = DeliveryFilter(**filters), list[DeliveryView](), None
        while True:
            page = shared_deliveries.ledger.read_sync(
                lambda tx, f=delivery_filter, cursor=after: search.search_deliveries_bounded(tx, f, cursor, 50, 2)
            )
            views, after = views + page.items, page.next
            if after is None:
                break
        assert (
            views
            == shared_deliveries.ledger.read_sync(lambda tx, f=delivery_filter: search.search_deliveries(tx, f)).items
        ), filters


def test_dead_letter_filter_with_an_unknown_delivery_id_raises_not_found(shared_dead_letters: LedgerHarness) -> None:
    unknown_id = to_text("dlv", bytes(16))
    with pytest.raises(NotFound, match=f"no delivery {unknown_id}"):
        find_dead_letters(shared_dead_letters, deliveries=[JOB_A0, unknown_id])


def test_every_dead_letter_filter_field_has_a_test_case() -> None:
    assert {name for filters, _ in DEAD_FILTERS for name in filters} == {f.name for f in fields(DeadLetterFilter)}


@pytest.mark.promise("exhausted-dead-letter")
@pytest.mark.full_except("sqlite")
def test_dead_letter_view_includes_its_failure_details(with_dead_letters: LedgerHarness) -> None:
    newest, oldest = find_dead_letters(with_dead_letters)[0], find_dead_letters(with_dead_letters)[-1]
    assert (newest.generation, newest.category, newest.attempts) == (1, "gone", 1)
    assert newest.replay_id is not None
    assert newest.replay_id.startswith("gen_")
    assert oldest.as_dict() == {
        "number": 1,
        "delivery": oldest.delivery,
        "lock": None,
        "sequence": None,
        "key": "a0",
        "generation": 0,
        "replay_id": None,
        "state": "open",
        "handler": "job",
        "tenant": "t1",
        "scope": "s0",
        "destination": "d1",
        "event_id": None,
        "event_type": None,
        "cause": "permanent",
        "category": "http_4xx",
        "attempts": 1,
        "first_at": T0,
        "last_at": format_iso(START + 10_000),
        "ambiguous": False,
        "policy_version": str(POLICY.version),
        "died_at": format_iso(START + 10_000),
        "effect": "none",
        "last_error": None,
        "last_status": 400,
        "last_location": None,
        "ambiguity": None,
        "first_queued_at": T0,
        "envelope_version": 1,
    }
    (sent,) = find_dead_letters(with_dead_letters, event_type="order.sent")
    assert sent.event_id is not None
    assert sent.event_id.startswith("evt_")


@pytest.mark.promise("search-keyset")
@pytest.mark.full_except("sqlite")
def test_dead_letter_pagination_returns_each_item_once_newest_first(with_dead_letters: LedgerHarness) -> None:
    numbers: list[int] = []
    after = None
    for _ in range(10):
        page = with_dead_letters.ledger.read_sync(
            lambda tx, cursor=after: search.search_dead(tx, DeadLetterFilter(), cursor, 2)
        )
        numbers += [item.number for item in page.items]
        after = page.next
        if after is None:
            break
    assert numbers == [7, 5, 4, 3, 2, 1]


@only_sqlite
@pytest.mark.parametrize(
    ("filters", "index"),
    [
        ({"destination": "d1"}, "dead_letter_open (destination=?"),
        ({"destination": "d1", "cause": "permanent", "category": "gone"}, "dead_letter_open"),
        ({"tenant": "t1"}, "dead_letter_by_tenant (tenant=?"),
        ({"deliveries": [JOB_A0, JOB_D]}, "dead_letter USING INDEX sqlite_autoindex_dead_letter_1 (seq=?"),
    ],
)
def test_open_dead_letters_are_found_by_their_indexes(
    with_dead_letters: LedgerHarness, filters: dict[str, Any], index: str
) -> None:
    def query(tx: Any) -> list[Any]:
        dead_filter = DeadLetterFilter(**filters)
        return [search.dead_statement(tx, dead_filter, None, 50), search.count_statement(tx, dead_filter)]

    for statement in with_dead_letters.ledger.read_sync(query):
        assert any(index in step for step in query_plan(with_dead_letters, statement))


# --- status ------------------------------------------------------------------------------------------


@pytest.mark.slow
def test_status_of_a_new_ledger_is_all_zero(harness: LedgerHarness) -> None:
    status_view = get_status(harness)
    (version,) = harness.ask("SELECT max(version) FROM @schema_migration")[0]
    assert (status_view.environment, status_view.schema_version, str(status_view.accepted), status_view.skew_us) == (
        "test",
        version,
        "0",
        0,
    )
    assert set(status_view.dispositions) == {d.label for d in Disposition}
    assert {str(count) for count in status_view.dispositions.values()} == {"0"}
    assert (status_view.oldest_due_us, status_view.oldest_lease_us, status_view.expired_leases) == (None, None, 0)
    assert (status_view.unclaimed, status_view.rejections, str(status_view.due), str(status_view.held)) == (
        (),
        {},
        "0",
        "0",
    )
    (worker,) = status_view.workers
    assert (worker.name, worker.host, worker.pid, worker.version) == ("w1", "host-a", 1, __version__)
    assert worker.routes == (("job", 1), ("webhook", 1))
    assert status_view.as_dict()["workers"][0]["routes"] == [["job", 1], ["webhook", 1]]


def test_status_counts_deliveries_workers_and_rejections(with_deliveries: LedgerHarness) -> None:
    with_deliveries.pass_time(130 * SECOND)
    with_deliveries.register("w2")
    rejections = {"invalid_input": 3, "conflict": 1}
    with_deliveries.ledger.transact_sync(lambda tx, now: tx.many(sql("rejection_count"), list(rejections.items())))
    for body in (b"{}", b"{}", b"[]"):
        with_deliveries.enqueue("a", body, tenant="t1")
    status_view = get_status(with_deliveries, host_now=with_deliveries.now - 7 * SECOND)
    assert {word: str(count) for word, count in status_view.dispositions.items()} == {
        "waiting": "3",
        "leased": "1",
        "delivered": "1",
        "no_op": "0",
        "dead": "2",
        "cancelled": "1",
    }
    assert (str(status_view.due), str(status_view.held), str(status_view.dead_letters_open)) == ("1", "1", "2")
    assert str(status_view.accepted) == "8", "a duplicate, a conflict and what was rolled back are none"
    f, g = (deliveries(with_deliveries, key=key)[0] for key in "fg")
    assert status_view.oldest_due_us == with_deliveries.now - f.available_at
    assert g.started_at is not None
    assert (status_view.oldest_lease_us, status_view.expired_leases) == (with_deliveries.now - g.started_at, 1)
    assert status_view.skew_us == 7 * SECOND
    assert [worker.name for worker in status_view.workers] == ["w2"], "w1 was not seen for 130 s"
    assert status_view.rejections == {"conflict": 1, "invalid_input": 3}
    assert (str(status_view.duplicates), str(status_view.conflicts)) == ("2", "1")
    assert status_view.unclaimed == ()


def test_oldest_due_age_ignores_jobs_that_are_not_yet_due(harness: LedgerHarness) -> None:
    harness.enqueue("later", delay_us=HOUR)
    status_view = get_status(harness)
    assert (str(status_view.due), status_view.oldest_due_us) == ("0", None)
    harness.pass_time(HOUR + 3 * SECOND)
    status_view = get_status(harness)
    assert (str(status_view.due), status_view.oldest_due_us) == ("1", 3 * SECOND)


@pytest.mark.slow
def test_status_lists_waiting_jobs_that_no_live_worker_can_run(harness: LedgerHarness) -> None:
    harness.enqueue("a", envelope_version=2, delay_us=HOUR)
    harness.enqueue("b", envelope_version=2)
    harness.enqueue("c", handler="mail")
    harness.enqueue("d")
    assert [(u.handler, u.envelope_version, str(u.waiting)) for u in get_status(harness).unclaimed] == [
        ("job", 2, "2"),
        ("mail", 1, "1"),
    ]
    newer = harness.register("w2", '[["job",2],["mail",1]]')
    assert get_status(harness).unclaimed == ()
    harness.ledger.transact_sync(lambda tx, now: tx.run(sql("worker_stopped"), (newer, now)))
    assert len(get_status(harness).unclaimed) == 2


@pytest.mark.full_except("sqlite")
def test_status_counts_are_capped_and_marked_as_lower_bounds(
    harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    for n in range(12):
        harness.publish(f"e{n}", [f"d{n % 2}"])
        harness.kill([OK if n % 3 else REFUSED])
    for n in range(9):
        harness.publish(f"f{n}", [f"d{n % 3}"])
    harness.hold("d0", True)
    harness.reserve(2)
    harness.register("idle", "[]")
    exact = get_status(harness)
    assert [str(exact.dispositions[word]) for word in ("waiting", "leased", "delivered", "dead")] == [
        "7",
        "2",
        "8",
        "4",
    ]
    assert (str(exact.due), str(exact.held)) == ("4", "3")
    monkeypatch.setattr(status, "COUNT_CAP", 3)
    capped = get_status(harness)
    assert [str(capped.dispositions[word]) for word in ("waiting", "leased", "dead")] == ["7", "2", "4"]
    assert capped.dispositions["delivered"] == Count(0, True), "at least none of the newest few"
    assert (str(capped.due), str(capped.held), str(capped.dead_letters_open)) == ("3+", "3", "3+")
    monkeypatch.setattr(status, "LIVE_CAP", 3)
    lower_bounds = get_status(harness)
    assert lower_bounds.dispositions["waiting"].more
    assert lower_bounds.held.more
    assert lower_bounds.dispositions["dead"] == Count(0, True)
    assert str(Count(100_000, True)) == "100,000+"
    assert lower_bounds.as_dict()["due"] == {"count": 3, "more": True}


STATUS_STATEMENTS = {
    "count_live": 1,
    "count_ready": 1,
    "leases": 1,
    "routes_waiting": 1,
    "routes_aside": 1,
    "route_name": 1,
    "route_waiting": 2,
}


@only_sqlite
@pytest.mark.parametrize("name", sorted(STATUS_STATEMENTS))
def test_status_counts_of_unfinished_deliveries_use_indexes(harness: LedgerHarness, name: str) -> None:
    values = (5,) * STATUS_STATEMENTS[name]
    with contextlib.closing(sqlite3.connect(harness.path)) as conn:
        steps = [row[3] for row in conn.execute(f"EXPLAIN QUERY PLAN {sqlite_text(name)}", values)]
    touched = [step for step in steps if "delivery_state" in step or " s " in step]
    assert touched
    assert all("INDEX delivery_state_" in step for step in touched)


# --- slim --------------------------------------------------------------------------------------------


@pytest.mark.promise("import-slim")
@pytest.mark.full
def test_sqlalchemy_is_loaded_by_searches_only() -> None:
    script = (
        "import sys\n"
        "import redrive.ledger.sqlite.ledger, redrive.ledger.queries.timeline, redrive.ledger.stats.status\n"
        "import redrive.ledger.postgres.ledger\n"
        "import redrive.ledger.integrity.verify, redrive.ledger.tables.audit, redrive.ledger.records\n"
        "assert 'sqlalchemy' not in sys.modules\n"
        "import redrive.ledger.queries.search\n"
        "assert 'sqlalchemy' in sys.modules\n"
    )
    process = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, timeout=60, check=False)
    assert process.returncode == 0, process.stderr
