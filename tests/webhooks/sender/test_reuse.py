"""Keep-alive: what is reused, what is replaced, and that nothing is ever written twice."""

import asyncio
import threading

import pytest
from tests.support.scripted_server import (
    OK,
    Fin,
    HalfClose,
    ReadRequest,
    Rst,
    ScriptedServer,
    Send,
    Signal,
    StopReading,
    Wait,
)
from tests.support.sender_rig import (
    LONG,
    Fault,
    Phase,
    Response,
    Sender,
    Timeouts,
    TransportFailure,
    allow,
    both_loops,
    endpoint,
    open_files,
    request,
    settle,
    skip_time,
)
from tests.support.waiting import DEADLINE_S, until_async

from redrive.webhooks.sender import pool
from redrive.webhooks.sender.pool import SLOT

SERVE = [ReadRequest(), Send(OK)]


@pytest.mark.promise("pool-per-destination")
@both_loops
def test_one_connection_serves_many_requests(run):
    async def main() -> None:
        sender = Sender()
        for number in range(5):
            result = await sender.send(request(endpoint(server.port), b"%d" % number))
            assert isinstance(result, Response)
        await sender.close()

    with ScriptedServer(SERVE * 5) as server:
        run(main())
    assert server.connections == 1
    assert [raw_request[-1:] for raw_request in server.requests] == [b"0", b"1", b"2", b"3", b"4"]


@pytest.mark.promise("stale-connection-replaced", "sender-on-either-loop", "reset-everywhere")
@both_loops
@pytest.mark.parametrize("end", [Fin(), Rst(), HalfClose(), Send(b"HTTP/1.1 408 R\r\nContent-Length: 0\r\n\r\n")])
@pytest.mark.parametrize("loop_knows", [True, False])
def test_a_connection_that_ended_while_idle_is_replaced_within_the_attempt(run, end, loop_knows):
    ended = threading.Event()

    go = threading.Event()

    async def main() -> None:
        sender = Sender()
        first = await sender.send(request(endpoint(server.port), b"first"))
        assert isinstance(first, Response)
        go.set()
        # Blocking here keeps the loop from seeing the end: only a look at the socket can tell.
        assert ended.wait(DEADLINE_S)
        if isinstance(end, Fin | Rst):
            assert server.peers[0].closed.wait(DEADLINE_S)
        if loop_knows:
            await until_async(lambda: sender.connections == 0)
        calls: list[str] = []
        second = await sender.send(request(endpoint(server.port), b"second", on_send=lambda: calls.append("x")))
        assert second == Response(200, ((b"content-length", b"2"),), b"ok")
        assert calls == ["x"]
        assert sender.connections == 1
        await sender.close()

    first_script = (
        [*SERVE, Wait(go), Signal(ended), end] if isinstance(end, Fin | Rst) else [*SERVE, Wait(go), end, Signal(ended)]
    )
    with ScriptedServer(first_script, SERVE) as server:
        run(main())
    assert [raw_request.rpartition(b"\r\n")[2] for raw_request in server.requests] == [b"first", b"second"]
    assert server.connections == 2


@pytest.mark.promise("one-attempt-one-request", "stale-connection-replaced", "reset-everywhere")
@both_loops
@pytest.mark.parametrize("end", [Fin(), Rst()])
def test_disconnect_during_a_write_on_a_reused_connection_does_not_resend_the_request(run, end):
    async def main() -> None:
        sender = Sender()
        assert isinstance(await sender.send(request(endpoint(server.port))), Response)
        result = await sender.send(request(endpoint(server.port)))
        assert isinstance(result, TransportFailure)
        assert (result.phase, result.fault, result.sent) == (Phase.SEND, Fault.LOST, True)
        assert sender.connections == 0
        await sender.close()

    with ScriptedServer([*SERVE, ReadRequest(), end], SERVE) as server:
        run(main())
    assert len(server.requests) == 2
    assert server.connections == 1


@pytest.mark.slow
@pytest.mark.promise("closers-remembered")
@both_loops
@pytest.mark.parametrize("end", [Fin(), Rst()])
@pytest.mark.parametrize("concurrency", [1, 8])
@pytest.mark.full_except("1-end0-asyncio")
def test_at_most_one_request_fails_against_a_server_that_closes_the_connection_after_each_response(
    run, end, concurrency, monkeypatch
):
    monkeypatch.setattr(pool, "EARLY_CLOSE_S", 60)  # a stalled process sees the close late

    async def main() -> int:
        sender = Sender()
        lost = 0

        async def send_requests() -> None:
            nonlocal lost
            for _ in range(200 // concurrency):
                result = await sender.send(request(endpoint(server.port)))
                lost += isinstance(result, TransportFailure)

        await asyncio.gather(*[send_requests() for _ in range(concurrency)])
        await sender.close()
        return lost

    # The second request may be written before the end of the connection has come.
    with ScriptedServer([*SERVE, end]) as server:
        assert run(main()) <= 1


@pytest.mark.promise("pool-per-destination")
@both_loops
def test_initial_burst_opens_no_more_connections_than_the_pool_keeps(run, monkeypatch):
    """Every new connection costs a handshake."""
    monkeypatch.setattr(pool, "KEEP_ALIVE_TRIAL_S", 60)  # the server may be slow to respond on the trial connection

    async def main() -> None:
        sender = Sender(max_per_endpoint=4, idle_s=60)
        results = await asyncio.gather(*[sender.send(request(endpoint(server.port))) for _ in range(60)])
        assert all(isinstance(result, Response) for result in results)
        await sender.close()

    with ScriptedServer(SERVE * 60) as server:
        run(main())
        assert server.connections == 4


@pytest.mark.promise("pool-per-destination")
@pytest.mark.full
def test_stalled_first_connection_does_not_block_other_requests():
    """It is on trial, and no other is reused before it has shown that this works."""

    async def main() -> list[bool]:
        sender = Sender(max_per_endpoint=2)
        first = asyncio.create_task(sender.send(request(endpoint(server.port))))
        other_sends = [asyncio.create_task(sender.send(request(endpoint(server.port)))) for _ in range(9)]
        await first
        answered.set()
        await until_async(lambda: sum(send.done() for send in other_sends) >= 8)
        done, silent = await asyncio.wait(other_sends, timeout=0)
        assert len(silent) == 1, "the one that the silent connection has taken"
        await sender.close()
        await asyncio.wait(silent)
        return [isinstance(task.result(), Response) for task in done]

    answered = threading.Event()
    with ScriptedServer(
        [*SERVE, ReadRequest(), StopReading()], [ReadRequest(), Wait(answered), Send(OK), *SERVE * 9]
    ) as server:
        assert asyncio.run(main()) == [True] * 8


@pytest.mark.promise("closers-remembered")
@both_loops
def test_connection_reuse_resumes_once_the_receiver_keeps_a_connection_open(run, monkeypatch):
    monkeypatch.setattr(pool, "EARLY_CLOSE_S", 60)  # a stalled process sees the close late

    async def main() -> list[int]:
        sender = Sender(idle_s=60, max_age_s=600)
        counts = []
        for _ in range(3):
            assert isinstance(await sender.send(request(endpoint(server.port))), Response)
            if not counts:
                assert await asyncio.to_thread(server.peers[0].closed.wait, 5)
            counts.append(server.connections)
        await skip_time(60)
        assert sender.connections == 0
        for _ in range(3):
            assert isinstance(await sender.send(request(endpoint(server.port))), Response)
            counts.append(server.connections)
        await sender.close()
        return counts

    with ScriptedServer([*SERVE, Fin()], SERVE * 9) as server:
        assert run(main()) == [1, 2, 3, 4, 4, 4]


@pytest.mark.promise("stale-connection-replaced")
@both_loops
@pytest.mark.parametrize(
    "raw_response",
    [
        b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok",
        b"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nok",
        b"HTTP/1.0 200 OK\r\nConnection: keep-alive\r\nContent-Length: 2\r\n\r\nok",
        OK + b"\r\n",
        OK + OK,
        b"HTTP/1.1 200 OK\r\nContent-Length: 70\r\n\r\n" + b"a" * 70,  # over the cap
    ],
)
def test_non_reusable_connections_are_closed(run, raw_response):
    async def main() -> None:
        sender = Sender()
        for _ in range(2):
            result = await sender.send(request(endpoint(server.port), max_response_body=50))
            assert isinstance(result, Response)
            assert sender.connections == 0
        await sender.close()

    with ScriptedServer([ReadRequest(), Send(raw_response)]) as server:
        run(main())
    assert server.connections == 2
    assert len(server.requests) == 2


@both_loops
def test_request_for_a_fresh_connection_bypasses_the_pool(run):
    async def main() -> None:
        sender = Sender()
        for fresh in (False, True, True, False):
            assert isinstance(await sender.send(request(endpoint(server.port), fresh=fresh)), Response)
        assert sender.connections == 1
        await sender.close()

    with ScriptedServer(SERVE * 2) as server:
        run(main())
    assert server.connections == 3
    assert [b"Connection: close\r\n" in raw_request for raw_request in server.requests].count(True) == 2


@pytest.mark.promise("pool-per-destination")
@both_loops
def test_an_idle_connection_is_closed_in_time(run):
    async def main() -> None:
        sender = Sender(idle_s=60, max_age_s=600)
        await sender.send(request(endpoint(server.port)))
        await skip_time(30)
        assert sender.connections == 1
        await skip_time(30)
        assert sender.connections == 0
        assert await asyncio.to_thread(server.peers[0].closed.wait, 5)  # the receiver saw the end
        assert not sender._pools._pools  # type: ignore[union-attr]  # nothing is kept per endpoint
        await sender.close()

    with ScriptedServer(SERVE) as server:
        run(main())
    assert len(server.requests) == 1


@both_loops
def test_connection_past_max_age_is_not_reused(run):
    async def main() -> None:
        sender = Sender(max_age_s=0.0)
        for _ in range(2):
            await sender.send(request(endpoint(server.port)))
        await sender.close()

    with ScriptedServer(SERVE * 2) as server:
        run(main())
    assert server.connections == 2


@both_loops
def test_most_recently_used_connection_is_reused_first(run):
    async def main() -> None:
        sender = Sender()
        target = endpoint(server.port)
        await asyncio.gather(*[sender.send(request(target)) for _ in range(3)])
        for _ in range(6):
            await sender.send(request(target))
        await sender.close()

    with ScriptedServer(SERVE * 9) as server:
        run(main())
    assert sorted(len(peer.received) // len(server.requests[0]) for peer in server.peers) == [1, 1, 7]


@pytest.mark.promise("pool-per-destination")
@both_loops
def test_endpoints_with_different_ssrf_rules_share_no_connection(run):
    async def main() -> None:
        sender = Sender()
        for guard in (lambda address: None, lambda address: None):
            await sender.send(request(endpoint(server.port, guard=guard)))
        await sender.close()

    with ScriptedServer(SERVE) as server:
        run(main())
    assert server.connections == 2


@pytest.mark.promise("pool-per-destination")
@both_loops
@pytest.mark.full_except("asyncio")
def test_pool_limits_hold_and_waiting_counts_toward_the_total_timeout(run):
    async def main() -> None:
        sender = Sender(max_per_endpoint=2, max_connections=2)
        short = Timeouts(total=0.05)
        target = endpoint(server.port)
        busy = [asyncio.create_task(sender.send(request(target, timeouts=LONG))) for _ in range(2)]
        await until_async(lambda: len(server.requests) == 2)
        result = await sender.send(request(target, timeouts=short))
        assert result == TransportFailure(Phase.CONNECT, Fault.TIMEOUT, False, "pool")
        other_host_result = await sender.send(request(endpoint(server.port, "localhost"), timeouts=short))
        assert other_host_result == TransportFailure(Phase.CONNECT, Fault.TIMEOUT, False, "pool")
        assert sender.connections == 2
        waiting = asyncio.create_task(sender.send(request(target, b"late", timeouts=LONG)))
        await asyncio.sleep(0)
        release.set()
        assert all(isinstance(response, Response) for response in await asyncio.gather(*busy, waiting))
        await sender.close()

    release = threading.Event()
    with ScriptedServer([ReadRequest(), Wait(release), Send(OK), *SERVE]) as server:
        run(main())
    assert server.connections == 2
    assert len(server.requests) == 3


@both_loops
def test_idle_connection_is_evicted_for_another_endpoint(run):
    async def main() -> None:
        sender = Sender(max_connections=1)
        for port in (first_server.port, second_server.port, first_server.port):
            assert isinstance(await sender.send(request(endpoint(port))), Response)
            assert sender.connections == 1
        await sender.close()

    with ScriptedServer(SERVE) as first_server, ScriptedServer(SERVE) as second_server:
        run(main())
    assert (first_server.connections, second_server.connections) == (2, 1)


@pytest.mark.promise("pool-per-destination")
@both_loops
def test_a_busy_endpoint_does_not_starve_another(run):
    async def main() -> None:
        sender = Sender(max_connections=2)
        served = asyncio.Event()
        rounds = 0

        async def flood() -> None:
            nonlocal rounds
            while not served.is_set() and rounds < 10_000:
                rounds += 1
                assert isinstance(await sender.send(request(endpoint(busy_server.port, guard=allow))), Response)

        async def send_once() -> None:
            assert isinstance(await sender.send(request(endpoint(quiet_server.port))), Response)
            served.set()

        tasks = [asyncio.create_task(flood()) for _ in range(20)]
        await asyncio.sleep(0)
        await asyncio.gather(asyncio.create_task(send_once()), *tasks)
        assert rounds < 10_000  # first come, first served by connection would never reach the guest
        await sender.close()

    with ScriptedServer(SERVE * 10_020) as busy_server, ScriptedServer(SERVE) as quiet_server:
        run(main())
    assert len(quiet_server.requests) == 1


@pytest.mark.promise("cancelled-sends-free-slots")
@both_loops
def test_cancelling_closes_the_connection_and_frees_the_slot(run):
    async def main() -> None:
        sender = Sender(max_per_endpoint=1)
        task = asyncio.create_task(sender.send(request(endpoint(server.port))))
        await until_async(lambda: server.requests)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        assert sender.connections == 0
        assert isinstance(await sender.send(request(endpoint(server.port))), Response)
        assert server.peers[0].closed.wait(DEADLINE_S)
        await sender.close()

    with ScriptedServer([ReadRequest()], SERVE) as server:
        run(main())
    assert len(server.requests) == 2


@pytest.mark.slow
@pytest.mark.promise("cancelled-sends-free-slots")
@both_loops
@pytest.mark.full_except("asyncio")
def test_ten_thousand_cancelled_sends_leak_no_connection_slot(run):
    async def main() -> None:
        sender = Sender(max_connections=20, max_per_endpoint=10)
        before = open_files()
        endpoints = [endpoint(server.port), endpoint(server.port, "localhost"), endpoint(server.port, "127.1")]
        for wave in range(10):
            tasks = [asyncio.create_task(sender.send(request(endpoints[n % 3]))) for n in range(1_000)]
            for _ in range(wave * 3):  # cancelled in the queue, in the dial, in the exchange
                await asyncio.sleep(0.001)
            for task in tasks if wave % 2 else reversed(tasks):
                task.cancel()
            results = await asyncio.gather(*tasks, return_exceptions=True)
            assert [result for result in results if not isinstance(result, asyncio.CancelledError)] == []
            assert sender.connections == 0
        pools = sender._pools
        assert pools is not None
        assert not pools._pools
        assert not pools._waiting
        slots = [pools.acquire(pools.pool(endpoints[n % 3]), fresh=True) for n in range(20)]
        assert slots == [SLOT] * 20
        for n in range(20):
            pools.free_slot(pools.pool(endpoints[n % 3]))
        await sender.close()
        await settle()
        assert open_files() <= before + server.connections + 8

    with ScriptedServer([StopReading()]) as server:
        run(main())


@both_loops
def test_a_closed_sender_sends_nothing(run):
    async def main() -> None:
        sender = Sender()
        tasks = [asyncio.create_task(sender.send(request(endpoint(server.port)))) for _ in range(2)]
        await until_async(lambda: len(server.requests) == 2)
        await sender.close()
        for result in await asyncio.gather(*tasks):
            assert result == TransportFailure(Phase.SEND, Fault.LOST, True, "shutdown")
        result = await sender.send(request(endpoint(server.port)))
        assert result == TransportFailure(Phase.CONNECT, Fault.OURS, False, "closed")
        assert sender.connections == 0

    with ScriptedServer([ReadRequest()]) as server:
        run(main())
    assert len(server.requests) == 2


@both_loops
def test_closing_the_sender_fails_requests_waiting_for_a_connection(run):
    async def main() -> None:
        sender = Sender(max_connections=1)
        busy = asyncio.create_task(sender.send(request(endpoint(server.port))))
        await until_async(lambda: server.requests)
        waiting = asyncio.create_task(sender.send(request(endpoint(server.port))))
        await asyncio.sleep(0)
        await sender.close()
        assert (await busy).sent
        assert await waiting == TransportFailure(Phase.CONNECT, Fault.OURS, False, "closed")

    with ScriptedServer([ReadRequest()]) as server:
        run(main())
    assert len(server.requests) == 1
