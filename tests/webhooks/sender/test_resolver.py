"""Look-ups are shared, bounded, and one that never answers stalls nobody else."""

import asyncio
import socket
import threading

import pytest
from tests.support.waiting import DEADLINE_S, NEVER_S, until_async

from redrive.webhooks.sender.resolver import ResolverBusy, SystemResolver, literal_address, public_name


class Names:
    """A getaddrinfo whose answers are released one by one."""

    def __init__(self, *stuck: str) -> None:
        self.calls: list[str] = []
        self.stuck = {name: threading.Event() for name in stuck}

    def __call__(self, host: str, port: int) -> list[str]:
        self.calls.append(host)
        if host in self.stuck:
            assert self.stuck[host].wait(NEVER_S)
        if host == "missing":
            raise socket.gaierror(socket.EAI_NONAME, "x")
        if host == "odd":
            raise UnicodeError
        return ["192.0.2.1"]

    def release(self) -> None:
        for event in self.stuck.values():
            event.set()


@pytest.mark.promise("guard-url-parsing")
@pytest.mark.parametrize(
    ("host", "address"),
    [
        ("127.0.0.1", "127.0.0.1"),
        ("::1", "::1"),
        ("::ffff:127.0.0.1", "::ffff:127.0.0.1"),
        ("::ffff:7f00:1", "::ffff:127.0.0.1"),
        ("2130706433", "127.0.0.1"),
        ("0x7f000001", "127.0.0.1"),
        ("0177.0.0.1", "127.0.0.1"),
        ("127.1", "127.0.0.1"),
        ("0", "0.0.0.0"),
        ("a.example", None),
        ("localhost", None),
        ("1.2.3.4.5", None),
    ],
)
def test_unusual_ip_literals_are_normalized(host, address):
    assert literal_address(host) == address


@pytest.mark.parametrize(
    ("host", "queried_name"),
    [("a.example", "a.example."), ("a.example.", "a.example."), ("localhost", "localhost"), ("db", "db")],
)
def test_no_search_domain_is_tried_for_a_dotted_name(host, queried_name):
    assert public_name(host) == queried_name


def test_concurrent_callers_share_one_lookup():
    async def main() -> None:
        names = Names("slow")
        resolver = SystemResolver(getaddrinfo=names)
        lookups = [asyncio.create_task(resolver.resolve("slow", 80)) for _ in range(50)]
        await asyncio.sleep(0)
        names.release()
        results = await asyncio.gather(*lookups)
        assert results == [["192.0.2.1"]] * 50
        assert results[0] is not results[1]  # nobody can spoil another's list
        assert names.calls == ["slow"]

    asyncio.run(main())


def test_hanging_lookup_uses_two_threads_and_does_not_block_other_hosts():
    async def main() -> None:
        names = Names("hole")
        resolver = SystemResolver(max_lookups=8, patience_s=0.0, getaddrinfo=names)
        waiting = []
        for _ in range(20):
            waiting.append(asyncio.create_task(resolver.resolve("hole", 80)))
            await asyncio.sleep(0.001)
        for number in range(20):
            assert await asyncio.wait_for(resolver.resolve(f"host{number}", 80), DEADLINE_S) == ["192.0.2.1"]
        await until_async(lambda: names.calls.count("hole") >= 2)
        assert names.calls.count("hole") == 2
        names.release()
        assert await asyncio.gather(*waiting) == [["192.0.2.1"]] * 20

    asyncio.run(main())


def test_second_caller_joins_a_recent_pending_dns_lookup():
    async def main() -> None:
        names = Names("slow")
        resolver = SystemResolver(patience_s=60.0, getaddrinfo=names)
        first = asyncio.create_task(resolver.resolve("slow", 80))
        await asyncio.sleep(0)
        second = asyncio.create_task(resolver.resolve("slow", 80))
        await asyncio.sleep(0)
        names.release()
        await asyncio.gather(first, second)
        assert names.calls == ["slow"]

    asyncio.run(main())


def test_total_concurrent_lookups_are_limited():
    async def main() -> None:
        names = Names("a", "b", "c")
        resolver = SystemResolver(max_lookups=2, getaddrinfo=names)
        waiting = [asyncio.create_task(resolver.resolve(host, 80)) for host in ("a", "b")]
        await asyncio.sleep(0)
        with pytest.raises(ResolverBusy):
            await resolver.resolve("c", 80)
        names.release()
        await asyncio.gather(*waiting)
        assert await resolver.resolve("c", 80) == ["192.0.2.1"]

    asyncio.run(main())


def test_cancelling_one_caller_does_not_cancel_the_shared_lookup():
    async def main() -> None:
        names = Names("slow")
        resolver = SystemResolver(getaddrinfo=names)
        first, second = (asyncio.create_task(resolver.resolve("slow", 80)) for _ in range(2))
        await asyncio.sleep(0)
        first.cancel()
        await asyncio.sleep(0)
        names.release()
        assert await second == ["192.0.2.1"]
        assert first.cancelled()

    asyncio.run(main())


@pytest.mark.parametrize("host", ["missing", "odd"])
def test_failed_lookup_raises_for_every_caller(host):
    async def main() -> None:
        resolver = SystemResolver(getaddrinfo=Names())
        results = await asyncio.gather(*[resolver.resolve(host, 80) for _ in range(3)], return_exceptions=True)
        assert [type(error) for error in results] == [socket.gaierror] * 3

    asyncio.run(main())


def test_system_resolver_resolves_localhost():
    addresses = asyncio.run(SystemResolver().resolve("localhost", 80))
    assert "127.0.0.1" in addresses or "::1" in addresses
    assert len(addresses) == len(set(addresses))
