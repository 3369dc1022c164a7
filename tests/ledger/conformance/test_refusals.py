"""What the database itself refuses, whatever the code above it believes (contract 2.2, 2.7, 2.8)."""

from collections.abc import Callable, Iterator

import pytest
from tests.support.bench import Bench
from tests.support.harness import DELIVERED, NO_OP, PERMANENT, RETRYABLE, START, Factory, Refused, event

from redrive.domain.delivery import Disposition
from redrive.domain.units import DAY, HOUR, SECOND

WAITING, LEASED, DONE, NOTHING, DEAD, CANCELLED = map(int, Disposition)
RESERVED = {"disposition": LEASED, "leased_by": 1, "leased_until": START + SECOND, "started_at": START}
CHARGED = {**RESERVED, "attempt": 2, "fence": 2, "started_at": START + 3600 * SECOND}
"""A second reservation that would be legal."""
ENDED: dict[str, int | None] = {"leased_by": None, "leased_until": None, "started_at": None}


def create_in_state(bench: Bench, disposition: Disposition) -> int:
    """A delivery that stands ``disposition``; never its first attempt, so that there is something to go back to."""
    seq = bench.enqueue().seq
    if disposition is Disposition.CANCELLED:
        bench.cancel(seq)
        return seq
    bench.close(bench.lease(), RETRYABLE)
    if disposition is Disposition.WAITING:
        return seq
    bench.advance_until_due(seq)
    lease = bench.lease()
    outcome = {Disposition.DELIVERED: DELIVERED, Disposition.NO_OP: NO_OP, Disposition.DEAD: PERMANENT}.get(disposition)
    if outcome is not None:
        bench.close(lease, outcome)
    assert bench.standing(seq) is disposition
    return seq


DeliveryFactory = Callable[[Disposition], tuple[Bench, int]]


@pytest.fixture(scope="module")
def delivery_in_state(shared_ledger: Factory, tmp_path_factory: pytest.TempPathFactory) -> Iterator[DeliveryFactory]:
    """A delivery for each disposition, in ledgers of their own. A refusal changes nothing: all tests share them."""
    cache: dict[Disposition, tuple[Bench, int]] = {}

    def get_or_create(disposition: Disposition) -> tuple[Bench, int]:
        if disposition not in cache:
            bench = Bench(shared_ledger, tmp_path_factory.mktemp("ledger"))
            cache[disposition] = bench, create_in_state(bench, disposition)
        return cache[disposition]

    yield get_or_create
    for bench, _ in cache.values():
        bench.shut()


@pytest.mark.promise(
    "budget-check-constraint", "dead-is-final", "ledger-legal-dispositions", "fence-grows", "contract-on-postgresql"
)
@pytest.mark.parametrize(
    ("disposition", "change"),
    [
        pytest.param(Disposition.WAITING, {"attempt": 4}, id="attempt-above-max"),
        pytest.param(Disposition.LEASED, {"attempt": 4}, id="attempt-above-max-while-leased"),
        pytest.param(Disposition.WAITING, {"attempt": -1}, id="attempt-below-zero"),
        pytest.param(Disposition.WAITING, {"attempt": 0}, id="refund-without-a-close"),
        pytest.param(Disposition.WAITING, {"attempt": 2}, id="charge-without-a-reservation"),
        pytest.param(Disposition.LEASED, {"attempt": 1}, id="refund-while-leased"),
        pytest.param(Disposition.LEASED, {"disposition": DONE, "attempt": 1, **ENDED}, id="refund-of-a-success"),
        pytest.param(Disposition.LEASED, {"disposition": WAITING, "attempt": 0, **ENDED}, id="refund-of-two"),
        pytest.param(Disposition.LEASED, {"disposition": WAITING, **ENDED, "attempt": 3}, id="waits-at-max"),
        pytest.param(Disposition.WAITING, {"max_attempts": 9}, id="budget-raised"),
        pytest.param(Disposition.LEASED, {"max_attempts": 2}, id="budget-lowered"),
        pytest.param(Disposition.WAITING, {"deadline_at": START + HOUR}, id="deadline-moved"),
        pytest.param(Disposition.LEASED, {"deadline_at": START + 9 * DAY}, id="deadline-moved-while-leased"),
        pytest.param(Disposition.WAITING, {**CHARGED, "started_at": START}, id="reserved-before-it-is-due"),
        pytest.param(Disposition.WAITING, {**CHARGED, "started_at": START + DAY}, id="reserved-past-its-age"),
        pytest.param(Disposition.WAITING, {**CHARGED, "hold": 1}, id="reserved-while-held"),
        pytest.param(Disposition.WAITING, {**RESERVED, "fence": 2}, id="reserved-without-a-charge"),
        pytest.param(Disposition.WAITING, {**RESERVED, "attempt": 2}, id="reserved-without-a-fence"),
        pytest.param(Disposition.WAITING, {**RESERVED, "attempt": 2, "fence": 9}, id="fence-jumps"),
        pytest.param(Disposition.WAITING, {"fence": 0}, id="fence-decreases"),
        pytest.param(Disposition.WAITING, {"fence": 2}, id="fence-grows-without-a-reservation"),
        pytest.param(Disposition.LEASED, {"fence": 3}, id="fence-grows-while-leased"),
        pytest.param(Disposition.LEASED, {"leased_by": 77}, id="lease-changes-hands"),
        pytest.param(Disposition.LEASED, {"leased_until": None}, id="lease-without-an-end"),
        pytest.param(Disposition.LEASED, {"disposition": WAITING}, id="waiting-with-a-lease"),
        pytest.param(Disposition.WAITING, {"generation": 1}, id="generation-while-waiting"),
        pytest.param(Disposition.LEASED, {"generation": 1}, id="generation-while-leased"),
        pytest.param(Disposition.WAITING, {"disposition": 6}, id="unknown-disposition"),
        pytest.param(Disposition.WAITING, {"priority": 4}, id="unknown-priority"),
        pytest.param(Disposition.WAITING, {"lane": 3}, id="unknown-lane"),
        pytest.param(Disposition.DEAD, {"disposition": WAITING}, id="dead-to-waiting-without-a-generation"),
        pytest.param(
            Disposition.DEAD,
            {"disposition": WAITING, "generation": 1},
            id="new-generation-with-the-old-attempts",
        ),
        pytest.param(
            Disposition.DEAD,
            {"disposition": WAITING, "generation": 2, "attempt": 0},
            id="generation-skipped",
        ),
        pytest.param(
            Disposition.DEAD,
            {"disposition": WAITING, "generation": 1, "attempt": 0, "fence": 0},
            id="new-generation-with-an-old-fence",
        ),
        pytest.param(Disposition.DEAD, {"last_category": None}, id="dead-touched"),
    ],
)
def test_database_rejects_an_illegal_delivery_state_change(
    delivery_in_state: DeliveryFactory, disposition: Disposition, change: dict[str, int | None]
) -> None:
    bench, seq = delivery_in_state(disposition)
    before = bench.everything(seq)
    with pytest.raises(Refused):
        bench.force(seq, **change)
    assert bench.everything(seq) == before


def test_database_allows_a_valid_state_change_from_waiting_to_leased(bench: Bench) -> None:
    seq = create_in_state(bench, Disposition.WAITING)
    bench.force(seq, **CHARGED)
    assert bench.standing(seq) is Disposition.LEASED


@pytest.mark.promise("delivered-is-final", "ledger-legal-dispositions")
@pytest.mark.parametrize("final", [Disposition.DELIVERED, Disposition.NO_OP, Disposition.CANCELLED])
@pytest.mark.parametrize("target", [WAITING, LEASED, DONE, NOTHING, DEAD, CANCELLED])
def test_final_state_cannot_be_changed(delivery_in_state: DeliveryFactory, final: Disposition, target: int) -> None:
    bench, seq = delivery_in_state(final)
    change: dict[str, int | None] = {"disposition": target}
    if target == LEASED:
        state = bench.state(seq)
        change = {**RESERVED, "attempt": state.attempt + 1, "fence": state.fence + 1}
    with pytest.raises(Refused):
        bench.force(seq, **change)
    assert bench.standing(seq) is final


@pytest.mark.promise("dead-is-final", "ledger-legal-dispositions")
@pytest.mark.parametrize("target", [LEASED, DONE, NOTHING, DEAD, CANCELLED])
def test_dead_delivery_can_only_move_to_waiting(delivery_in_state: DeliveryFactory, target: int) -> None:
    bench, seq = delivery_in_state(Disposition.DEAD)
    change: dict[str, int | None] = {"disposition": target, "generation": 1, "attempt": 0}
    if target == LEASED:
        change |= {**RESERVED, "attempt": 1, "fence": 3}
    with pytest.raises(Refused):
        bench.force(seq, **change)


@pytest.mark.promise("dead-is-final")
def test_replay_gives_a_dead_delivery_a_new_retry_budget(bench: Bench) -> None:
    seq = create_in_state(bench, Disposition.DEAD)
    bench.force(seq, disposition=WAITING, generation=1, attempt=0, max_attempts=1, lane=2)
    lease = bench.lease()
    assert (lease.generation, lease.attempt, lease.fence) == (1, 1, 3)
    bench.close(lease, RETRYABLE)
    assert [dead_letter.generation for dead_letter in bench.dead_letters(seq)] == [0, 1]
    assert [(attempt.generation, attempt.number) for attempt in bench.attempts(seq)] == [(0, 1), (0, 2), (1, 1)]


ENTRIES = {
    "attempt": "category",
    "transition": "kind",
    "dead_letter": "cause",
    "event": "event_type",
    "delivery": "tenant",
    "identity": "first_seen",
    "policy": "spec",
    "repeat": "producer",
}


def populate_append_only_tables(bench: Bench) -> None:
    """At least one row in each append-only table."""
    create_in_state(bench, Disposition.DEAD)
    bench.enqueue()
    bench.publish(event(), ["dst_1"])
    bench.hold("dst_1")


@pytest.mark.promise("ledger-append-only")
@pytest.mark.parametrize("table", ENTRIES)
def test_history_tables_reject_updates(bench: Bench, table: str) -> None:
    populate_append_only_tables(bench)
    with pytest.raises(Refused):
        bench.run(bench.ledger.rewrite(table, ENTRIES[table]))


@pytest.mark.promise("identity-tombstone", "ledger-append-only")
@pytest.mark.parametrize("table", [*ENTRIES, "delivery_state"])
@pytest.mark.full_except("sqlite", "postgres-delivery")
def test_history_tables_reject_deletes(bench: Bench, table: str) -> None:
    populate_append_only_tables(bench)
    before = bench.rows(table)
    with pytest.raises(Refused):
        bench.run(bench.ledger.erase(table))
    assert bench.rows(table) == before > 0


@pytest.mark.promise("ledger-append-only")
@pytest.mark.parametrize(
    "column",
    ["generation", "handler", "tenant", "destination", "category", "attempts", "first_at", "last_at", "ambiguous",
     "policy_version", "died_at"],
)  # fmt: skip
def test_dead_letter_failure_details_cannot_be_updated(delivery_in_state: DeliveryFactory, column: str) -> None:
    bench, _ = delivery_in_state(Disposition.DEAD)
    with pytest.raises(Refused):
        bench.run(bench.ledger.rewrite("dead_letter", column))
