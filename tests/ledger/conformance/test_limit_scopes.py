"""What stands between due work and a claim: pauses, blocks, breakers and rates keep back what they are for, hide
nobody, and a claim says when to look again. Also what must be attempted alone, and which policy a lease carries."""

import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from tests.support.fair_support import (
    JOB,
    LEASE,
    LONG_LIVED_POLICY,
    QueueHarness,
    claim_until_complete,
    destinations,
    tenants,
)
from tests.support.policies import full_policy
from tests.support.reads_support import (
    LEDGERS,
    REFUSED,
    SECOND,
    SHUTDOWN,
    START,
    LedgerHarness,
    ledger_location,
    opened,
)

from redrive.domain import identity, limits
from redrive.domain.delivery import Lease, QueueStage
from redrive.domain.limits import FOREVER, Breaker, GateKind
from redrive.domain.ports import LaneDemand
from redrive.domain.units import HOUR, MINUTE
from redrive.ledger.opening import open_ledger
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

ROUTES = (JOB, ("webhook", 1))
D3 = "webhook acme d3"


@pytest.fixture(params=LEDGERS)
def queue(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[QueueHarness]:
    with opened(ledger_location(request, tmp_path)) as harness:
        yield QueueHarness(harness)


# --- pauses and blocks


@pytest.mark.promise("permits-before-reservation")
@pytest.mark.parametrize("until_column", ["paused_until", "blocked_until", "breaker_until"])
@pytest.mark.parametrize(
    ("kind", "name", "claimable"),
    [
        (GateKind.ALL, "", []),
        (GateKind.HANDLER, "job", ["webhook acme d2", "webhook acme d3"]),
        (GateKind.DESTINATION, "d1", ["job acme job", "job other job", "webhook acme d2", "webhook acme d3"]),
        (GateKind.TENANT, "acme", ["job other d1", "job other job"]),
        (
            GateKind.CREDENTIAL,
            "shop",
            ["job acme d1", "job acme job", "job other d1", "job other job", "webhook acme d3"],
        ),
    ],
)
def test_pause_throttle_or_open_breaker_blocks_only_matching_deliveries(
    queue: QueueHarness, kind: GateKind, name: str, claimable: list[str], until_column: str
) -> None:
    harness = queue.desk
    for tenant in ("acme", "other"):
        for destination in ("d1", "job"):
            queue.add(2, tenant=tenant, destination=destination)
    for event in ("e1", "e2"):
        harness.publish(event, ["d2", "d3"])
    if harness.dialect == "sqlite":
        harness.change(
            "INSERT INTO @destination (destination_id, tenant, name, url, enabled, settings, created_at, updated_at)"
            " VALUES ('d2', 'acme', 'd2', 'https://example.com/', 1, '{}', 1, 1)"
        )
    harness.change("UPDATE @destination SET credential = 'shop' WHERE destination_id = 'd2'")
    until = START + MINUTE
    queue.gate(kind, name, **{until_column: until}, **({"breaker": 1} if until_column == "breaker_until" else {}))
    claimed = queue.claim(100, routes=ROUTES)
    assert sorted({f"{lease.handler} {lease.tenant} {lease.destination}" for lease in claimed.leases}) == claimable
    assert len(claimed.leases) == 2 * len(claimable), "all of it"
    assert (claimed.closed, claimed.more, claimed.look_at) == (True, False, until)
    if until_column != "breaker_until":
        harness.now = until
        assert len(queue.claim(100, routes=ROUTES).leases) == 12 - 2 * len(claimable)


def test_indefinite_pause_sets_no_next_poll_time(queue: QueueHarness) -> None:
    queue.add(3)
    queue.pause(GateKind.TENANT, "acme")
    claimed = queue.claim()
    assert (claimed.leases, claimed.closed, claimed.look_at, claimed.more) == ([], True, None, False)
    assert queue.column("attempt", [1, 2, 3]) == [0, 0, 0], "waiting costs no attempt"


def test_next_poll_time_is_when_the_earliest_blocked_delivery_can_start(queue: QueueHarness) -> None:
    for number in range(4):
        queue.add(2, tenant=f"t{number}")
    queue.block(GateKind.TENANT, "t0", START + 50 * SECOND)
    queue.gate(GateKind.TENANT, "t1", breaker=int(Breaker.OPEN), breaker_until=START + 40 * SECOND)
    queue.pause(GateKind.TENANT, "t2", START + 60 * SECOND)
    # The flow opens with the last of its gates.
    queue.block(GateKind.DESTINATION, "t1", START + 45 * SECOND)
    assert tenants(queue.claim().leases) == {"t3": 2}
    assert queue.claim().look_at == START + 45 * SECOND
    queue.add(1, delay_us=30 * SECOND)
    assert queue.claim().look_at == START + 30 * SECOND


@pytest.mark.slow
@pytest.mark.promise("blocked-flows-parked")
def test_large_paused_backlog_does_not_keep_other_jobs_from_being_claimed(queue: QueueHarness) -> None:
    """500 paused tenants and a paused destination with a big backlog, and a few others."""
    queue.add_each({"tenant": f"p{number}", "destination": "closed"} for number in range(500))
    queue.add(300, tenant="whale", destination="closed")
    queue.pause(GateKind.DESTINATION, "closed")
    queue.add(5, tenant="open", priority=3)
    leases, claim_count = claim_until_complete(queue.claim, 8)
    assert tenants(leases) == {"open": 5}
    assert claim_count <= 4


@pytest.mark.promise("blocked-flows-parked")
@pytest.mark.parametrize("claim_size", [1, 10])
@pytest.mark.full_except("sqlite")
def test_paused_destinations_do_not_hide_a_tenants_active_destinations(queue: QueueHarness, claim_size: int) -> None:
    names = [f"d{number}" for number in range(400)]
    queue.add_each({"destination": name} for name in names)
    queue.gates(GateKind.DESTINATION, {n: {"paused_until": FOREVER} for n in names if n not in ("d201", "d301")})
    served: list[Lease] = []
    for _ in range(2):
        leases, claim_count = claim_until_complete(lambda: queue.claim(claim_size), 8)
        served += leases
        assert claim_count <= 4
    assert destinations(served) == {"d201": 1, "d301": 1}


@pytest.mark.promise("blocked-flows-parked")
@pytest.mark.full_except("sqlite")
def test_large_tenant_does_not_starve_an_active_destination_among_paused_ones(queue: QueueHarness) -> None:
    names = [f"d{number}" for number in range(200)]
    queue.add_each({"tenant": "small", "destination": name} for name in names)
    queue.gates(GateKind.DESTINATION, {name: {"paused_until": FOREVER} for name in names if name != "d120"})
    queue.add(200, tenant="whale")
    served = [lease for _ in range(15) for lease in queue.take(10)]
    assert destinations(served)["d120"] == 1


@pytest.mark.promise("blocked-flows-parked")
@pytest.mark.full_except("sqlite")
def test_claim_loop_ends_with_a_next_poll_time_when_every_destination_is_blocked(queue: QueueHarness) -> None:
    queue.add_each({"tenant": f"t{number % 350}", "destination": f"d{number}"} for number in range(700))
    queue.gates(GateKind.DESTINATION, {f"d{n}": {"blocked_until": START + MINUTE + n} for n in range(700)})
    leases, claim_count = claim_until_complete(queue.claim, 8)
    assert leases == []
    assert claim_count > 1, "more than one claim looks at"
    claimed = queue.claim(64)
    while claimed.more:
        claimed = queue.claim(64)
    assert claimed.look_at == START + MINUTE, "the first of all, whichever claim met it"


def test_global_pause_is_detected_in_one_claim(queue: QueueHarness) -> None:
    queue.add_each({"tenant": f"t{number}"} for number in range(700))
    queue.pause(GateKind.ALL)
    claimed = queue.claim()
    assert (claimed.leases, claimed.more, claimed.closed) == ([], False, True)


# --- rates


def assert_within_rate(starts: list[int], burst: int, interval_us: float) -> None:
    """Never more than ``burst`` and one for each interval, in any window."""
    starts = sorted(starts)
    for first, begin in enumerate(starts):
        for last in range(first, len(starts)):
            assert last - first + 1 <= burst + (starts[last] - begin) / interval_us


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("rate-within-its-burst")
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.full_except("sqlite-0", "postgres-2")
def test_rate_limit_holds_for_any_number_of_workers(queue: QueueHarness, seed: int) -> None:
    """GCRA: whoever asks, whenever, from whichever process, and whatever became of the attempts."""
    harness, rng = queue.desk, random.Random(seed)
    for number in range(4):
        queue.add(100, tenant=f"t{number}", destination="d")
    burst = rng.choice((1, 3, 7))
    queue.limit(GateKind.DESTINATION, "d", rate="10/s", burst=burst)
    other_ledger = open_ledger(harness.url, "test", harness.clock)
    workers = [
        (harness.worker, harness.ledger),
        (harness.register("w2"), harness.ledger),
        (harness.register("w3"), other_ledger),
    ]
    starts: list[int] = []
    open_leases: list[Lease] = []
    for _ in range(80):
        harness.pass_time(rng.choice((0, 0, 1_000, 30_000, 100_000, 450_000)))
        worker, ledger = rng.choice(workers)
        claimed = queue.claim(rng.choice((1, 5, 20)), worker=worker, ledger=ledger)
        starts += [lease.started_at for lease in claimed.leases]
        open_leases += claimed.leases
        if rng.random() < 0.5 and open_leases:
            harness.end(open_leases.pop(), rng.choice((SHUTDOWN, REFUSED)))
    other_ledger.close()
    assert_within_rate(starts, burst, 100_000)
    assert len(starts) >= 20


def test_rate_tokens_are_used_as_they_refill_and_set_the_next_poll_time(queue: QueueHarness) -> None:
    harness = queue.desk
    queue.add(100)
    queue.limit(GateKind.HANDLER, "job", rate="100/s", burst=20)
    claimed = queue.claim(50)
    assert (len(claimed.leases), claimed.closed, claimed.full) == (20, True, False)
    interval = 10_000_000
    chunk = limits.token_batch_size(interval, 20)
    assert chunk == 5
    assert claimed.look_at == START + 50_000, "five tokens, a twentieth of a second's worth"
    harness.now = claimed.look_at - 10_000
    early_claim = queue.claim(50)
    assert len(early_claim.leases) == 4, "whoever asks before gets what is there"
    harness.now = early_claim.look_at or 0
    assert len(queue.claim(50).leases) == 5
    assert queue.gate_row("tat_ns") == ((START * 1000 + 29 * interval),)


def test_rate_limit_tokens_are_not_refunded_when_shutdown_requeues_a_job(queue: QueueHarness) -> None:
    queue.add(10)
    queue.limit(GateKind.ALL, rate="1/min", burst=2)
    for lease in queue.claim(10).leases:
        queue.desk.end(lease, SHUTDOWN)
    queue.desk.pass_time(30 * SECOND)
    assert queue.claim(10).leases == []


@pytest.mark.parametrize("claim_size", [5, 50])
@pytest.mark.parametrize("kind", [GateKind.ALL, GateKind.HANDLER, GateKind.DESTINATION])
@pytest.mark.full_except("sqlite-0-5")
def test_tenants_under_a_shared_rate_limit_are_served_equally(
    queue: QueueHarness, kind: GateKind, claim_size: int
) -> None:
    for number in range(12):
        queue.add(10, tenant=f"t{number}", destination="d")
    name = {GateKind.ALL: "", GateKind.HANDLER: "job", GateKind.DESTINATION: "d"}[kind]
    queue.limit(kind, name, rate="10/s", burst=2)
    served: list[Lease] = []
    for _ in range(30):
        served += queue.take(claim_size)
        queue.desk.pass_time(200_000)
    counts = tenants(served)
    assert sorted(counts.values()) == [5] * 12, counts


@pytest.mark.promise("weights-are-served")
@pytest.mark.full_except("sqlite")
def test_tenant_weights_apply_under_a_shared_rate_limit(queue: QueueHarness) -> None:
    for name in "abc":
        queue.add(150, tenant=name)
    queue.limit(GateKind.TENANT, "a", weight=3)
    queue.limit(GateKind.ALL, rate="10/s", burst=4)
    served: list[Lease] = []
    for _ in range(60):
        served += queue.take(50)
        queue.desk.pass_time(400_000)
    counts = tenants(served)
    assert counts["a"] == pytest.approx(len(served) * 3 / 5, rel=0.05), counts
    assert counts["b"] == pytest.approx(counts["c"], abs=2), counts


@pytest.mark.promise("weights-are-served")
@pytest.mark.parametrize("claim_size", [1, 10])
@pytest.mark.parametrize("kind", [GateKind.HANDLER, GateKind.DESTINATION], ids=["handler", "destination"])
@pytest.mark.parametrize("limit", [{"concurrency": 1}, {"rate": "10/s", "burst": 1}], ids=["concurrency", "rate"])
@pytest.mark.full_except("sqlite-concurrency-handler-10", "postgres-concurrency-handler-10")
def test_empty_claims_at_a_shared_limit_do_not_change_the_tenants_turns(
    queue: QueueHarness, limit: dict[str, Any], kind: GateKind, claim_size: int
) -> None:
    """A worker with free slots also claims while the limit is exhausted, which can be in the middle of a turn."""
    for name in "abc":
        queue.add(12, tenant=name, destination="job")
    queue.limit(GateKind.TENANT, "a", weight=3)
    queue.limit(kind, "job", **limit)
    served: list[Lease] = []
    for _ in range(10):
        leases = queue.claim(claim_size).leases
        assert queue.claim(claim_size).leases == []
        queue.end(leases)
        queue.desk.pass_time(100_000)
        served += leases
    assert tenants(served) == {"a": 6, "b": 2, "c": 2}


def test_rate_limited_destination_does_not_block_other_work(queue: QueueHarness) -> None:
    for number in range(20):
        queue.add(20, tenant=f"s{number}", destination="slow")
    queue.limit(GateKind.DESTINATION, "slow", rate="1/s", burst=1)
    for number in range(3):
        queue.add(40, tenant=f"f{number}")
    claimed = queue.claim(60)
    counts = destinations(claimed.leases)
    assert counts["slow"] == 1
    assert sum(counts.values()) == 60, "the rest is filled with what may start"


def test_strictest_of_several_matching_rate_limits_applies(queue: QueueHarness) -> None:
    queue.add(50, destination="d")
    queue.limit(GateKind.ALL, rate="100/s", burst=30)
    queue.limit(GateKind.TENANT, "acme", rate="100/s", burst=7)
    queue.limit(GateKind.DESTINATION, "d", rate="100/s", burst=12)
    assert len(queue.claim(50).leases) == 7
    assert queue.desk.ask("SELECT count(*) FROM @gate WHERE tat_ns = ?", START * 1000 + 70_000_000) == [(3,)]


# --- breakers


def open_breaker(queue: QueueHarness, until: int) -> None:
    queue.gate(GateKind.DESTINATION, "d", breaker=int(Breaker.OPEN), breaker_since=START - 1, breaker_until=until)


@pytest.mark.promise("breaker")
def test_half_open_breaker_allows_exactly_one_probe(queue: QueueHarness) -> None:
    harness = queue.desk
    queue.add(10, destination="d")
    queue.add(10, destination="d", tenant="other")
    open_breaker(queue, START + SECOND)
    assert queue.claim().leases == []
    harness.pass_time(SECOND)
    second_worker = harness.register("w2")
    claimed, empty_claim = queue.claim(20), queue.claim(20, worker=second_worker)
    (probe,) = claimed.leases
    assert claimed.probes == {probe.seq}
    assert (empty_claim.leases, empty_claim.probes, empty_claim.look_at) == ([], frozenset(), probe.leased_until)
    assert queue.gate_row("breaker", "breaker_until", "probe_seq", "probe_fence", "breaker_since") == (
        int(Breaker.HALF_OPEN),
        probe.leased_until,
        probe.seq,
        probe.fence,
        START + SECOND,
    )
    ((kind, name, event_name, at, until),) = harness.ask("SELECT kind, name, what, at, until_at FROM @gate_event")
    assert (kind, name, event_name) == (int(GateKind.DESTINATION), "d", "half_open")
    assert (at, until) == (START + SECOND, probe.leased_until)


@pytest.mark.promise("breaker")
def test_breaker_allows_a_new_probe_after_the_previous_probes_lease_expires(queue: QueueHarness) -> None:
    queue.add(5, destination="d")
    open_breaker(queue, START)
    (first,) = queue.claim().leases
    queue.desk.now = first.leased_until
    claimed = queue.claim()
    (second,) = claimed.leases
    assert claimed.probes == {second.seq}
    assert second.seq != first.seq


@pytest.mark.promise("breaker")
def test_extended_probe_lease_prevents_a_second_probe(queue: QueueHarness) -> None:
    queue.add(5, destination="d")
    open_breaker(queue, START)
    (probe,) = queue.claim().leases
    queue.desk.now = probe.leased_until - SECOND
    assert queue.extend(probe, lease_us=5 * SECOND) == set()
    queue.desk.now = probe.leased_until + SECOND
    claimed = queue.claim()
    assert (claimed.leases, claimed.look_at) == ([], probe.leased_until + 4 * SECOND)


# --- what must be attempted alone


def test_deliveries_that_need_an_isolated_process_are_claimed_separately(queue: QueueHarness) -> None:
    harness = queue.desk
    regular_seqs = queue.add(3)
    solo_seqs = []
    for number in range(4):
        harness.pass_time(1)
        solo_seqs += queue.add(1, tenant=f"t{number}", priority=3 - number)
    later = queue.add(1, delay_us=HOUR)
    harness.change("UPDATE @delivery_state SET stage = 2 WHERE seq > ?", regular_seqs[-1])
    queue.pause(GateKind.TENANT, "t1")
    claimed = queue.claim()
    assert ([lease.seq for lease in claimed.leases], claimed.solo) == (regular_seqs, True)
    assert [lease.seq for lease in queue.claim(LaneDemand(1), solo=True).leases] == [solo_seqs[0]], "the oldest"
    claimed = queue.claim(LaneDemand(5, 5, 5), solo=True)
    assert {lease.seq for lease in claimed.leases} == {solo_seqs[2], solo_seqs[3]}
    assert claimed.closed
    assert not queue.claim(routes=[("other", 1)]).solo
    assert queue.column("stage", later) == [QueueStage.SOLO]


# --- the policy of a later generation


def test_lease_of_a_replayed_delivery_carries_the_replays_retry_policy(queue: QueueHarness) -> None:
    harness = queue.desk
    (seq,) = queue.add(1)
    harness.end(queue.claim().leases[0], REFUSED)
    new_policy = full_policy(LONG_LIVED_POLICY, max_attempts=9, base=7 * SECOND)

    def redrive(tx: Tx, now: int) -> None:
        tx.run(sql("policy_insert"), (new_policy.version, new_policy.spec()))
        ((raw,),) = tx.rows(harness.text("SELECT delivery_id FROM @delivery WHERE seq = ?"), (seq,))
        row: tuple[Any, ...] = (seq, identity.replay_id(raw, 1), 9, now + HOUR, new_policy.version, now)
        tx.run(
            harness.text(
                "INSERT INTO @generation (seq, generation, replay_id, parent, max_attempts, deadline_at,"
                " policy_version, opened_at) VALUES (?, 1, ?, 0, ?, ?, ?, ?)"
            ),
            row,
        )
        tx.run(
            harness.text(
                "UPDATE @delivery_state SET disposition = 0, generation = 1, attempt = 0, max_attempts = 9,"
                " deadline_at = ?, available_at = ?, lane = 2 WHERE seq = ?"
            ),
            (now + HOUR, now, seq),
        )

    harness.ledger.transact_sync(redrive)
    (lease,) = queue.claim(LaneDemand(0, 0, 1)).leases
    assert (lease.generation, lease.policy_version) == (1, new_policy.version)


# --- against a plain reading of the rules

TENANTS, PLACES = ("a", "b", "c"), ("x", "y")
GATES = [(GateKind.ALL, ""), *((GateKind.TENANT, t) for t in TENANTS), *((GateKind.DESTINATION, p) for p in PLACES)]
WORK = st.lists(
    st.tuples(
        st.sampled_from(TENANTS), st.sampled_from(PLACES), st.integers(0, 3), st.sampled_from((0, 0, 0, 5, 30)),
        st.sampled_from((0, 0, 1, 2)),
    ),
    max_size=40,
)  # fmt: skip
IN_FORCE = st.dictionaries(
    st.sampled_from(GATES),
    st.sampled_from(("pause", "block", "past", "rate", "places", "weight", "broken", "probe")),
    max_size=4,
)


@settings(max_examples=150, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(work=WORK, force=IN_FORCE, wants=st.lists(st.integers(1, 20), min_size=1, max_size=4), number=st.integers(1, 5))
@pytest.mark.full
def test_claim_takes_exactly_as_many_jobs_as_limits_and_pauses_allow(
    queue: QueueHarness, work: list[Any], force: dict[Any, str], wants: list[int], number: int
) -> None:
    harness = queue.desk
    queue.open()
    harness.change("DELETE FROM @permit")
    handler = f"h{harness.ask('SELECT count(*) FROM @delivery')[0][0]}"
    seqs = queue.add_each(
        {"handler": handler, "tenant": tenant, "destination": place, "priority": priority, "delay_us": delay * SECOND}
        for tenant, place, priority, delay, _ in work
    )
    rows = {seq: (*spec[:3], harness.now + spec[3] * SECOND, spec[4]) for seq, spec in zip(seqs, work, strict=True)}
    for lane in {spec[4] for spec in work} - {0}:
        queue.change_state([seq for seq, row in rows.items() if row[4] == lane], lane=lane)
    harness.pass_time(10 * SECOND)
    capacity: dict[Any, int] = {}
    for (kind, name), rule in force.items():
        if rule in ("pause", "block"):
            queue.gate(kind, name, **{f"{rule}{'ed' if rule == 'block' else 'd'}_until": FOREVER})
            capacity[kind, name] = 0
        elif rule == "past":
            queue.gate(kind, name, blocked_until=harness.now, paused_until=harness.now - 1)
        elif rule == "rate":
            queue.limit(kind, name, rate="1/h", burst=number)
            capacity[kind, name] = number
        elif rule == "places":
            queue.limit(kind, name, concurrency=number)
            capacity[kind, name] = number
        elif rule == "weight":
            queue.limit(kind, name, weight=number)
        else:
            queue.gate(kind, name, breaker=1, breaker_until=harness.now + (SECOND if rule == "broken" else 0))
            capacity[kind, name] = 0 if rule == "broken" else 1
    waiting = dict(rows)
    for claim_size in wants:
        quotas = LaneDemand(claim_size - claim_size // 4 - claim_size // 5, claim_size // 4, claim_size // 5)
        claimed = queue.claim(quotas, routes=[(handler, 1)])
        while claimed.more and not claimed.leases:
            claimed = queue.claim(quotas, routes=[(handler, 1)])
        claimed_seqs = [lease.seq for lease in claimed.leases]
        assert len(set(claimed_seqs)) == len(claimed_seqs) <= claim_size
        for seq in claimed_seqs:
            tenant, destination, _, due, _ = waiting.pop(seq)
            assert due <= harness.now
            for gate in ((GateKind.ALL, ""), (GateKind.TENANT, tenant), (GateKind.DESTINATION, destination)):
                if gate in capacity:
                    capacity[gate] -= 1
                    assert capacity[gate] >= 0, f"one too many under {gate}"
        for seq in claimed_seqs:
            tenant, destination, priority, due, lane = rows[seq]
            for other_seq, row in waiting.items():
                if (row[0], row[1], row[4]) == (tenant, destination, lane) and row[3] <= harness.now:
                    assert (priority, due, seq) < (row[2], row[3], other_seq), "not the first of its flow"
        if len(claimed_seqs) < claim_size:
            for tenant, destination, _, due, _ in waiting.values():
                scopes = ((GateKind.ALL, ""), (GateKind.TENANT, tenant), (GateKind.DESTINATION, destination))
                assert due > harness.now or any(capacity.get(gate) == 0 for gate in scopes), "something was left out"


def test_claim_reports_queue_wait_times_and_lease_expiry(queue: QueueHarness) -> None:
    queue.add(2)
    queue.desk.pass_time(7 * SECOND)
    queue.add(1, tenant="other")
    claimed = queue.claim(10, lease_us=LEASE)
    assert sorted(claimed.dwells) == [0, 7 * SECOND, 7 * SECOND]
    assert [lease.leased_until for lease in claimed.leases] == [START + 7 * SECOND + LEASE] * 3


def open_second_ledger(harness: LedgerHarness) -> Any:
    return open_ledger(harness.url, "test", harness.clock)


@pytest.mark.critical
@pytest.mark.slow_except("sqlite")
def test_two_processes_claim_every_delivery_exactly_once(queue: QueueHarness) -> None:
    for number in range(30):
        queue.add(2, tenant=f"t{number}")
    other_ledger = open_second_ledger(queue.desk)
    worker = queue.desk.register("w2")
    leases = []
    for _ in range(6):
        leases += queue.claim(5).leases
        leases += queue.claim(5, worker=worker, ledger=other_ledger).leases
    other_ledger.close()
    assert len({lease.seq for lease in leases}) == 60
