"""Accepting work: one identity is one delivery, whatever is tried (contract 2.1)."""

import pytest
from tests.support.bench import Bench
from tests.support.harness import DELIVERED, PATIENT, PERMANENT, START, Fault, delivery_of, event, work

from redrive.domain.delivery import AcceptResult, Disposition
from redrive.domain.units import DAY, HOUR, SECOND

TABLES = ("identity", "delivery", "delivery_state", "event", "policy", "repeat", "repeat_count")


def row_counts(bench: Bench) -> dict[str, int]:
    return {table: bench.rows(table) for table in TABLES}


@pytest.mark.promise("identity-one-delivery")
def test_enqueuing_the_same_work_twice_reports_a_duplicate(bench: Bench) -> None:
    first = bench.enqueue()
    second = bench.enqueue()
    assert first.decided is AcceptResult.CREATED
    assert second == first.__class__(first.seq, first.delivery_id, AcceptResult.DUPLICATE)
    assert bench.rows("delivery") == 1
    assert bench.rows("delivery_state") == 1


@pytest.mark.promise("identity-conflict", "contract-on-postgresql")
def test_same_key_with_a_different_payload_is_a_conflict_and_changes_nothing(bench: Bench) -> None:
    first = bench.enqueue(payload=b"one", policy=PATIENT)
    before = bench.everything(first.seq)
    second = bench.enqueue(payload=b"two", priority=0, delay_us=HOUR)
    assert (second.seq, second.delivery_id, second.decided) == (
        first.seq,
        first.delivery_id,
        AcceptResult.CONFLICT,
    )
    assert bench.everything(first.seq) == before
    assert bench.lease().payload == b"one"


@pytest.mark.promise("identity-one-delivery", "delivered-is-final")
@pytest.mark.parametrize("outcome", [DELIVERED, PERMANENT])
def test_enqueuing_a_duplicate_of_a_finished_job_does_not_run_it_again(bench: Bench, outcome: object) -> None:
    job = bench.enqueue()
    bench.close(bench.lease(), outcome)  # type: ignore[arg-type]
    before = bench.everything(job.seq)
    assert bench.enqueue().decided is AcceptResult.DUPLICATE
    assert bench.everything(job.seq) == before
    assert bench.reserve() == []


@pytest.mark.promise("ledger-duplicates-listed")
def test_first_eight_duplicates_are_listed_and_the_rest_only_counted(bench: Bench) -> None:
    job = bench.enqueue()
    for number in range(6):
        bench.advance(SECOND)
        bench.enqueue_all([work(), work(payload=b"other")], producer=f"p{number}")
    repeats, duplicates, conflicts = bench.repeats(job.seq)
    assert (duplicates, conflicts) == (6, 6)
    assert [(repeat.number, repeat.decided, repeat.producer) for repeat in repeats] == [
        (number, ("duplicate", "conflict")[(number - 1) % 2], f"p{(number - 1) // 2}") for number in range(1, 9)
    ]
    assert [repeat.at for repeat in repeats] == [START + SECOND * ((n + 1) // 2) for n in range(1, 9)]
    assert {repeat.path for repeat in repeats} == {"library"}


@pytest.mark.promise("identity-one-delivery")
def test_batch_enqueue_returns_results_in_order_and_detects_internal_duplicates(bench: Bench) -> None:
    bench.enqueue("old")
    batch = [work("a"), work("old"), work("a"), work("b"), work("a", payload=b"other"), work("b")]
    jobs = bench.enqueue_all(batch)
    assert [job.decided.value for job in jobs] == [
        "created", "duplicate", "duplicate", "created", "conflict", "duplicate",
    ]  # fmt: skip
    assert [job.delivery_id for job in jobs] == [item.delivery_id for item in batch]
    assert jobs[0].seq == jobs[2].seq == jobs[4].seq
    assert bench.rows("delivery") == 3


@pytest.mark.promise("ledger-all-or-nothing")
def test_a_batch_is_one_transaction_and_is_rolled_back_whole(bench: Bench) -> None:
    bench.enqueue("old")
    before = row_counts(bench)
    with pytest.raises(Fault):
        bench.enqueue_all([work("a"), work("old"), work("b")], fail=True)
    assert row_counts(bench) == before
    assert [job.decided for job in bench.enqueue_all([work("a"), work("b")])] == [AcceptResult.CREATED] * 2


@pytest.mark.promise("publish-atomic")
def test_an_event_and_its_deliveries_are_one_transaction(bench: Bench) -> None:
    before = row_counts(bench)
    with pytest.raises(Fault):
        bench.publish(event(), ["dst_1", "dst_2"], fail=True)
    assert row_counts(bench) == before
    assert bench.publish(event(), ["dst_1", "dst_2"]).decided is AcceptResult.CREATED


@pytest.mark.promise("publish-bytes")
def test_an_events_payload_is_stored_once_and_reaches_each_delivery_byte_for_byte(bench: Bench) -> None:
    body = b'{ "order" : 7.10, "name":"\xc3\xa9\\u001B" }\n'
    publication = bench.publish(event(payload=body), ["dst_1", "dst_2"])
    leases = bench.reserve(routes=[("webhook", 1)])
    assert [lease.payload for lease in leases] == [body, body]
    assert [lease.destination for lease in leases] == ["dst_1", "dst_2"]
    assert {(lease.event_id, lease.event_type, lease.occurred_at) for lease in leases} == {
        (publication.event_id, "order.paid", START - SECOND)
    }
    assert bench.rows("event") == 1


@pytest.mark.promise("fanout-frozen")
def test_republishing_an_event_does_not_change_its_recipients(bench: Bench) -> None:
    first = bench.publish(event(), ["dst_1", "dst_2"])
    assert [delivery.decided for delivery in first.deliveries] == [AcceptResult.CREATED] * 2
    second = bench.publish(event(), ["dst_2", "dst_3"])
    assert second.decided is AcceptResult.DUPLICATE
    assert [delivery.delivery_id for delivery in second.deliveries] == [
        delivery.delivery_id for delivery in first.deliveries
    ]
    assert {delivery.decided for delivery in second.deliveries} == {AcceptResult.DUPLICATE}
    assert bench.rows("delivery") == 2
    assert bench.repeats(first.deliveries[0].seq)[1] == 1


@pytest.mark.promise("fanout-frozen")
def test_event_first_published_without_recipients_gains_none_when_republished(bench: Bench) -> None:
    assert bench.publish(event()).decided is AcceptResult.CREATED
    second = bench.publish(event(), ["dst_1"])
    assert second.decided is AcceptResult.DUPLICATE
    assert second.deliveries == ()
    assert bench.rows("delivery") == 0


@pytest.mark.promise("identity-conflict")
@pytest.mark.parametrize("conflicting_event", [event(payload=b"{}"), event(event_type="order.refunded")])
def test_an_event_with_another_payload_or_type_is_a_conflict(bench: Bench, conflicting_event: object) -> None:
    first = bench.publish(event(), ["dst_1"])
    second = bench.publish(conflicting_event, ["dst_1", "dst_2"])  # type: ignore[arg-type]
    assert second.decided is AcceptResult.CONFLICT
    assert [delivery.seq for delivery in second.deliveries] == [first.deliveries[0].seq]
    (lease,) = bench.reserve(routes=[("webhook", 1)])
    assert (lease.payload, lease.event_type) == (event().payload, "order.paid")


@pytest.mark.critical
@pytest.mark.promise("identity-concurrent-one-delivery")
@pytest.mark.slow_except("sqlite")
def test_two_processes_that_accept_the_same_work_at_once_make_one_delivery(bench: Bench) -> None:
    hosts = [bench, bench.host(), bench.host()]
    batches = bench.together(
        *(host.ledger.accept([work(f"k{n}")], "library", "p", False) for n in range(10) for host in hosts)
    )
    jobs = [job for batch in batches for job in batch]
    assert [job.decided for job in jobs].count(AcceptResult.CREATED) == 10
    assert len({job.seq for job in jobs}) == 10
    assert bench.rows("delivery") == 10


@pytest.mark.promise("identity-concurrent-one-delivery", "postgres-pooler")
def test_one_event_published_by_two_processes_at_once_fans_out_once(bench: Bench) -> None:
    source = event()
    fan_out = [delivery_of(source, "dst_1")]
    hosts = [bench, bench.host()]
    publications = bench.together(*(host.ledger.accept_event(source, fan_out, False) for host in hosts))
    assert sorted(publication.decided for publication in publications) == [AcceptResult.CREATED, AcceptResult.DUPLICATE]
    assert bench.rows("delivery") == 1


def test_newly_enqueued_job_is_in_the_waiting_state_with_zero_attempts(bench: Bench) -> None:
    state = bench.state(bench.enqueue(priority=1).seq)
    assert state.disposition is Disposition.WAITING
    assert (state.generation, state.attempt, state.fence, state.deferrals) == (0, 0, 0, 0)
    assert (state.max_attempts, state.priority) == (PATIENT.max_attempts, 1)
    assert (state.available_at, state.deadline_at) == (START, START + DAY)


@pytest.mark.promise("budget-age")
def test_max_age_is_measured_from_when_the_job_is_first_due(bench: Bench) -> None:
    later = bench.state(bench.enqueue("later", delay_us=6 * HOUR).seq)
    assert (later.available_at, later.deadline_at) == (START + 6 * HOUR, START + 6 * HOUR + DAY)
    fixed = bench.state(bench.enqueue("fixed", available_at=START + 9).seq)
    assert (fixed.available_at, fixed.deadline_at) == (START + 9, START + 9 + DAY)
    past = bench.state(bench.enqueue("past", available_at=START - DAY).seq)
    assert past.deadline_at == START + DAY


@pytest.mark.promise("ledger-rejected-counted")
def test_refused_enqueues_are_counted_by_code(bench: Bench) -> None:
    bench.run(bench.ledger.count_rejections({"payload_invalid": 2, "invalid_input": 1}))
    totals = bench.run(bench.ledger.count_rejections({"payload_invalid": 1}))
    assert totals == {"payload_invalid": 3, "invalid_input": 1}
