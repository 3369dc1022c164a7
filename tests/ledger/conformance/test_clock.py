"""Ledger time: never backwards, the same for every process, and ledger-side (contract 3 and 2.4)."""

import pytest
from tests.support.bench import Bench
from tests.support.harness import DELIVERED, LEASE, RETRYABLE, START

from redrive.domain.delivery import Disposition
from redrive.domain.units import HOUR, SECOND


@pytest.mark.promise("ledger-clock-monotonic")
def test_ledger_time_does_not_go_back_with_a_hosts_clock(bench: Bench) -> None:
    job = bench.enqueue(delay_us=SECOND)
    bench.clock.skew = -HOUR
    bench.enqueue("other")
    assert bench.now() == START
    bench.advance(SECOND)
    assert bench.now() == START + SECOND, "it goes on by the monotonic clock"
    assert {lease.seq for lease in bench.reserve()} >= {job.seq}
    bench.clock.skew = 0
    assert bench.now() == START + SECOND


@pytest.mark.promise("ledger-clock-monotonic", "ledger-conformance", "postgres-clock")
def test_host_clock_an_hour_behind_does_not_affect_due_times_or_leases(bench: Bench) -> None:
    """What is due, leased or expired is judged by ledger time, whoever asks."""
    slow_host = bench.host(skew=-HOUR)
    retried, fresh = bench.enqueue("retried"), bench.enqueue("fresh")
    lease, fresh_lease = slow_host.reserve()
    assert (lease.started_at, lease.leased_until) == (START, START + LEASE)
    slow_host.close(lease, RETRYABLE)
    assert bench.state(retried.seq).available_at == START + 4 * SECOND
    bench.advance(4 * SECOND - 1)
    assert slow_host.reserve() == bench.reserve() == []
    bench.advance(1)
    assert len(slow_host.reserve()) == 1
    bench.advance_to(START + LEASE - 1)
    assert slow_host.reap().expired_leases == 0
    bench.advance(1)
    assert slow_host.reap().expired_leases == 1
    assert bench.standing(fresh.seq) is Disposition.WAITING
    assert fresh_lease.seq == fresh.seq


def test_expired_lease_stays_expired_on_a_host_with_a_slow_clock(bench: Bench) -> None:
    job = bench.enqueue()
    lease = bench.lease()
    bench.advance(LEASE)
    bench.enqueue("later")
    slow_host = bench.host(skew=-HOUR)
    assert slow_host.now() == START + LEASE
    assert slow_host.reap().expired_leases == 1
    assert bench.close(lease, RETRYABLE).value == "evidence"
    assert bench.standing(job.seq) is Disposition.WAITING


@pytest.mark.promise("ledger-clock-monotonic")
def test_read_only_process_with_a_slow_clock_still_sees_a_lease_expire(bench: Bench) -> None:
    """Behind the ledger's time, it goes on from what is stored: the process that was ahead may have died."""
    reader = bench.host()
    bench.clock.skew = HOUR
    bench.enqueue()
    lease = bench.lease()
    assert lease.leased_until == START + HOUR + LEASE
    assert not reader.overdue()
    bench.advance(LEASE - 1)
    assert not reader.overdue()
    bench.advance(1)
    assert reader.overdue()
    assert reader.now() == START + HOUR + LEASE


@pytest.mark.promise("ledger-clock-monotonic")
@pytest.mark.full_except("sqlite")
def test_times_on_the_ledger_never_decrease_under_a_jumping_clock(bench: Bench) -> None:
    job = bench.enqueue()
    hosts = [bench, bench.host(skew=-HOUR), bench.host(skew=-SECOND)]
    for skew in (0, -HOUR, HOUR, -2 * HOUR, 5 * SECOND, 0):
        for host in hosts:
            host.clock.skew = skew
            bench.advance(SECOND)
            before = bench.now()
            host.enqueue()
            assert host.now() >= before
    timestamps = [repeat.at for repeat in bench.repeats(job.seq)[0]]
    assert timestamps == sorted(timestamps)
    assert len(timestamps) == 8


def test_new_process_with_a_slow_clock_uses_ledger_time(bench: Bench) -> None:
    bench.enqueue()
    bench.advance(HOUR)
    bench.close(bench.lease(), DELIVERED)
    slow_host = bench.host(skew=-3 * HOUR)
    job = slow_host.enqueue("new")
    assert bench.state(job.seq).available_at == START + HOUR
