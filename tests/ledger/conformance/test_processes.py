"""Many at once: coroutines of one process, and several processes at one ledger."""

import asyncio

import pytest
from tests.support.bench import Bench
from tests.support.harness import DELIVERED, JOB, LEASE, work
from tests.support.waiting import until_async

from redrive.domain.delivery import AcceptResult, CompletionStatus, Disposition, Lease
from redrive.domain.ports import LaneDemand


@pytest.mark.critical
@pytest.mark.slow_except("sqlite")
def test_fifty_concurrent_enqueues_each_get_their_own_result(bench: Bench) -> None:
    batches = bench.together(
        *(bench.ledger.accept([work(f"k{n}"), work("shared")], "library", "p", False) for n in range(50))
    )
    assert [own_job.decided for own_job, _ in batches] == [AcceptResult.CREATED] * 50
    assert [shared_job.decided for _, shared_job in batches].count(AcceptResult.CREATED) == 1
    assert [own_job.delivery_id for own_job, _ in batches] == [work(f"k{n}").delivery_id for n in range(50)]


@pytest.mark.promise("ledger-durable")
@pytest.mark.full_except("sqlite", "postgres")
def test_write_is_visible_to_other_processes_when_it_returns(bench: Bench) -> None:
    """Another process sees each write as soon as the writer has its answer."""
    other_host = bench.host()

    async def write_and_verify(number: int) -> None:
        (job,) = await bench.ledger.accept([work(f"k{number}")], "library", "p", False)
        assert (await other_host.ledger.state(job.seq)).max_attempts  # another of these may have reserved it already
        (lease,) = (await bench.ledger.claim(bench.worker, [JOB], LaneDemand(1), LEASE)).leases
        assert (await other_host.ledger.state(lease.seq)).fence == lease.fence
        await bench.ledger.close_attempts(bench.worker, [bench.closing(lease, DELIVERED)])
        assert (await other_host.ledger.state(lease.seq)).disposition is Disposition.DELIVERED

    bench.together(*(write_and_verify(number) for number in range(12)))


def test_cancelling_the_caller_does_not_undo_an_enqueue(bench: Bench) -> None:
    async def cancel_then_claim() -> list[Lease]:
        enqueue_task = asyncio.ensure_future(bench.ledger.accept([work("k")], "library", "p", False))
        await asyncio.sleep(0)
        enqueue_task.cancel()
        await asyncio.wait([enqueue_task])
        # Nobody waits for it any more, so that nothing says when it is done.

        async def claim():
            return (await bench.ledger.claim(bench.worker, [JOB], LaneDemand(1), LEASE)).leases

        return await until_async(claim)

    (lease,) = bench.run(cancel_then_claim())
    assert lease.delivery_id == work("k").delivery_id


@pytest.mark.promise("ledger-conformance", "ledger-many-processes", "contract-on-postgresql")
@pytest.mark.full_except("sqlite", "postgres")
def test_many_workers_of_three_processes_execute_each_delivery_once(bench: Bench) -> None:
    total = 120
    hosts = [bench, bench.host(), bench.host()]
    executed: list[bytes] = []

    async def worker(host: Bench, size: int) -> None:
        while leases := (await host.ledger.claim(host.worker, [JOB], LaneDemand(size), LEASE)).leases:
            executed.extend(lease.delivery_id for lease in leases)
            closings = [host.closing(lease, DELIVERED) for lease in leases]
            assert set(await host.ledger.close_attempts(host.worker, closings)) == {CompletionStatus.APPLIED}

    bench.enqueue_all([work(f"k{n}") for n in range(total)])
    bench.together(*(worker(host, size) for host in hosts for size in (1, 3, 8)))
    assert len(executed) == len(set(executed)) == total
    assert bench.rows("attempt") == total
