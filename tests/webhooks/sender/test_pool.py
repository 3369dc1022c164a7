"""Slots: granted in order, never lost, whatever happens in the same turn of the loop."""

import asyncio
import socket

import pytest

from redrive.webhooks.sender.pool import SLOT, Pools
from redrive.webhooks.sender.protocol import SenderConnection
from redrive.webhooks.sender.request import HttpEndpoint, IPAddress


def allow(address: IPAddress) -> str | None:
    return None


A = HttpEndpoint("http", "a.example", 80, guard=allow)
B = HttpEndpoint("http", "b.example", 80, guard=allow)


def make_pools(total: int, per_endpoint: int) -> Pools:
    return Pools(
        asyncio.get_running_loop(), max_connections=total, max_per_endpoint=per_endpoint, idle_s=3.0, max_age_s=9.0
    )


@pytest.mark.promise("cancelled-sends-free-slots")
def test_slot_granted_to_a_waiter_that_is_cancelled_at_once_is_not_leaked():
    async def main() -> None:
        pools = make_pools(1, 1)
        assert pools.acquire(pools.pool(A), fresh=False) is SLOT
        waiting = asyncio.create_task(pools.wait(pools.pool(A), fresh=False, until=pools.loop.time() + 60))
        await asyncio.sleep(0)
        pools.free_slot(pools.pool(A))
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting
        assert pools.slots_in_use == 0
        assert pools.acquire(pools.pool(A), fresh=False) is SLOT

    asyncio.run(main())


def test_connection_handed_to_a_cancelled_waiter_returns_to_the_idle_pool():
    async def main() -> None:
        pools = make_pools(1, 1)
        pool = pools.pool(A)
        assert pools.acquire(pool, fresh=False) is SLOT
        ends = socket.socketpair()
        connection = SenderConnection(pools, pool, ends[0], secure=False)
        connection.has_slot = True
        connection.max_age_at = pools.loop.time() + 60
        waiting = asyncio.create_task(pools.wait(pool, fresh=False, until=pools.loop.time() + 60))
        await asyncio.sleep(0)
        pools.release(connection)
        assert pool.idle == []
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting
        assert pool.idle == [connection]
        assert pools.slots_in_use == 1
        connection.abort()
        assert pools.slots_in_use == 0
        for end in ends:
            end.close()

    asyncio.run(main())


def test_waiters_for_an_endpoint_are_served_in_fifo_order():
    async def main() -> None:
        pools = make_pools(9, 1)
        assert pools.acquire(pools.pool(A), fresh=False) is SLOT
        order: list[int] = []

        async def wait(number: int) -> None:
            assert await pools.wait(pools.pool(A), fresh=False, until=pools.loop.time() + 60) is SLOT
            order.append(number)

        tasks = [asyncio.create_task(wait(number)) for number in range(5)]
        await asyncio.sleep(0)
        for _ in tasks:
            assert pools.acquire(pools.pool(A), fresh=False) is None
            pools.free_slot(pools.pool(A))
            await asyncio.sleep(0)
        await asyncio.gather(*tasks)
        assert order == [0, 1, 2, 3, 4]
        assert pools.acquire(pools.pool(B), fresh=False) is SLOT  # another endpoint never had to wait

    asyncio.run(main())


def test_free_slot_goes_to_the_endpoint_with_the_fewest_connections():
    async def main() -> None:
        pools = make_pools(2, 2)
        assert [pools.acquire(pools.pool(A), fresh=False) for _ in range(2)] == [SLOT, SLOT]
        until = pools.loop.time() + 60
        first = asyncio.create_task(pools.wait(pools.pool(A), fresh=False, until=until))
        await asyncio.sleep(0)
        second = asyncio.create_task(pools.wait(pools.pool(B), fresh=False, until=until))
        await asyncio.sleep(0)
        pools.free_slot(pools.pool(A))
        await asyncio.sleep(0)
        assert second.done()
        assert not first.done()
        pools.free_slot(pools.pool(A))
        assert await first is SLOT
        assert pools.slots_in_use == 2

    asyncio.run(main())


def test_timed_out_waiter_gets_no_slot_and_leaks_none():
    async def main() -> None:
        pools = make_pools(1, 1)
        assert pools.acquire(pools.pool(A), fresh=False) is SLOT
        assert await pools.wait(pools.pool(B), fresh=False, until=pools.loop.time() + 0.01) is None
        assert pools.slots_in_use == 1
        pools.free_slot(pools.pool(A))
        assert pools.slots_in_use == 0
        assert pools.acquire(pools.pool(B), fresh=False) is SLOT

    asyncio.run(main())


def connection_of(pools: Pools, endpoint: HttpEndpoint, sockets: list[socket.socket]) -> SenderConnection:
    """One that holds a slot."""
    pool = pools.pool(endpoint)
    assert pools.acquire(pool, fresh=False) is SLOT
    ends = socket.socketpair()
    sockets += ends
    connection = SenderConnection(pools, pool, ends[0], secure=False)
    connection.has_slot = True
    connection.max_age_at = pools.loop.time() + 60
    return connection


@pytest.mark.promise("pool-per-destination")
def test_pool_capacity_freed_by_evicting_an_idle_connection_goes_to_only_one_request():
    async def main() -> None:
        pools, sockets = make_pools(2, 2), []
        idle = connection_of(pools, A, sockets)
        connection_of(pools, A, sockets)
        pools.release(idle)
        waiting = asyncio.create_task(pools.wait(pools.pool(B), fresh=False, until=pools.loop.time() + 60))
        await asyncio.sleep(0)
        assert pools.acquire(pools.pool(A), fresh=True) is None, "who waited has it"
        assert await waiting is SLOT
        assert pools.slots_in_use == 2
        for end in sockets:
            end.close()

    asyncio.run(main())


@pytest.mark.promise("pool-per-destination")
def test_replacing_an_endpoints_only_connection_keeps_the_count_of_connections_in_use_correct():
    async def main() -> None:
        pools, sockets = make_pools(9, 1), []
        pools.release(connection_of(pools, A, sockets))
        pool = pools.pool(A)
        assert pools.acquire(pool, fresh=True) is SLOT
        assert pools.pool(A) is pool
        pools.free_slot(pool)
        assert (pool.slots_in_use, pools.slots_in_use) == (0, 0)
        for end in sockets:
            end.close()

    asyncio.run(main())
