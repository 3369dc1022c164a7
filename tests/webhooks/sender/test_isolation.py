"""One destination's slow responses or slow DNS name do not delay another destination."""

import asyncio
import threading

import pytest
from tests.support.engine_support import Receiver
from tests.support.sender_rig import Fault, Phase, Response, Sender, Timeouts, TransportFailure, both_loops, endpoint
from tests.support.waiting import DEADLINE_S, NEVER_S, until_async

from redrive.webhooks.sender import pool, resolver
from redrive.webhooks.sender.request import PreparedRequest, RequestTemplate

PATIENT = Timeouts(dns=DEADLINE_S, first_byte=DEADLINE_S, total=DEADLINE_S)


def request_to(receiver: Receiver, path: bytes, host: str = "127.0.0.1") -> PreparedRequest:
    """Return a request for a new destination."""
    return RequestTemplate(endpoint(receiver.port, host), path, [], [], PATIENT).request([], b"{}")


@pytest.mark.promise("pool-per-destination")
@both_loops
def test_hanging_destination_does_not_block_another_on_the_same_host(run):
    async def main() -> None:
        sender = Sender(max_per_endpoint=2)
        request = request_to(receiver, b"/hang")
        hanging = [asyncio.create_task(sender.send(request)) for _ in range(5)]
        await until_async(lambda: len(receiver.got) == 2)
        assert isinstance(await sender.send(request_to(receiver, b"/ok")), Response)
        assert not any(task.done() for task in hanging)
        await sender.close()
        closed = TransportFailure(Phase.CONNECT, Fault.OURS, sent=False, detail="closed")
        assert (await asyncio.gather(*hanging))[2:] == [closed] * 3

    with Receiver(lambda request, number: None if request.path == "/hang" else 200) as receiver:
        run(main())
    assert len(receiver.to("/hang")) == 2


def test_connection_slot_granted_to_a_just_cancelled_request_passes_to_the_next_request():
    async def main() -> None:
        loop = asyncio.get_running_loop()
        pools = pool.Pools(loop, max_connections=9, max_per_endpoint=1, idle_s=3.0, max_age_s=9.0)
        host = pools.pool(endpoint(80))
        assert pools.admit(host, "a")
        assert not pools.admit(host, "a")
        cancelled, kept = (
            asyncio.create_task(pools.wait_for_admission(host, "a", until=loop.time() + DEADLINE_S)) for _ in range(2)
        )
        await asyncio.sleep(0)
        pools.leave(host, "a")
        cancelled.cancel()
        assert await kept
        pools.leave(host, "a")
        assert (host.admitted, host.queued) == ({}, {})

    asyncio.run(main())


@pytest.mark.slow
@pytest.mark.promise("worker-slow-does-not-block")
def test_many_hanging_dns_lookups_do_not_block_resolving_another_host(monkeypatch):
    release = threading.Event()
    stuck_names: list[str] = []

    def lookup(host: str, port: int) -> list[str]:
        if host.startswith("stuck"):
            stuck_names.append(host)
            release.wait(NEVER_S)
        return ["127.0.0.1"]

    async def main() -> None:
        sender = Sender()
        stuck = [asyncio.create_task(sender.send(request_to(receiver, b"/", f"stuck{n}.example"))) for n in range(60)]
        try:
            await until_async(lambda: len(stuck_names) == 60)
            assert isinstance(await sender.send(request_to(receiver, b"/", "healthy.example")), Response)
        finally:
            for task in stuck:
                task.cancel()
            await asyncio.wait(stuck)
            release.set()
            await sender.close()

    monkeypatch.setattr(resolver, "system_lookup", lookup)
    with Receiver() as receiver:
        asyncio.run(main())


def test_lookup_threads_are_reused_and_exit_when_idle(monkeypatch):
    threads: set[threading.Thread] = set()

    def lookup(host: str, port: int) -> list[str]:
        threads.add(threading.current_thread())
        return ["127.0.0.1"]

    async def main() -> None:
        system_resolver = resolver.SystemResolver(getaddrinfo=lookup)
        for number in range(100):
            await system_resolver.resolve(f"host{number}", 80)
        assert len(threads) < 50
        await until_async(lambda: not any(thread.is_alive() for thread in threads))
        assert await system_resolver.resolve("later", 80) == ["127.0.0.1"]

    monkeypatch.setattr(resolver, "THREAD_IDLE_S", 0.2)
    asyncio.run(main())


def test_idle_connections_are_limited_across_hosts(monkeypatch):
    async def main() -> None:
        sender = Sender(idle_s=2 * DEADLINE_S)
        requests = [request_to(receiver, b"/", f"host{number}.example") for number in range(6)]
        for request in requests:
            await sender.send(request)
        await until_async(lambda: sender.connections == 2)
        await sender.send(requests[-1])
        assert receiver.connections == 6
        await sender.close()

    monkeypatch.setattr(pool, "MAX_IDLE", 2)
    monkeypatch.setattr(resolver, "system_lookup", lambda host, port: ["127.0.0.1"])
    with Receiver() as receiver:
        asyncio.run(main())
