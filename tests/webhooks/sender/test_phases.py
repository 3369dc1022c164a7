"""Where an exchange ended, and exactly how many requests the receiver saw: raw sockets, every point."""

import asyncio
import threading

import pytest
from tests.support.scripted_server import (
    OK,
    Drip,
    Fin,
    Flood,
    HalfClose,
    ReadBytes,
    ReadRequest,
    Rst,
    ScriptedServer,
    Send,
    Signal,
    StopReading,
    Wait,
)
from tests.support.sender_rig import (
    BODY,
    LONG,
    Fault,
    Phase,
    Response,
    Timeouts,
    TransportFailure,
    both_loops,
    endpoint,
    request,
    send_once,
    time_out,
)

from redrive.webhooks.sender import dial
from redrive.webhooks.sender.protocol import SenderConnection
from redrive.webhooks.sender.sender import Sender

HEAD = b"HTTP/1.1 200 OK\r\n"


def exchange(run, steps, timeout_s, **options):
    """Send one request to a server that follows ``steps``, and return the result and the server.

    If the last step stalls, the clock jumps when the server reaches it, and the request must end after ``timeout_s``.
    """
    *first_steps, last_step = steps
    is_at_last_step = threading.Event()
    with ScriptedServer([*first_steps, Signal(is_at_last_step), last_step]) as server:
        send = send_once(request(endpoint(server.port), timeouts=LONG, **options))
        stalls = isinstance(last_step, StopReading | Drip)
        return run(time_out(send, timeout_s, is_at_last_step.is_set) if stalls else send), server


@both_loops
def test_receiver_gets_the_exact_request_bytes(run):
    with ScriptedServer([ReadRequest(), Send(OK)]) as server:
        outgoing = request(endpoint(server.port))
        result = run(send_once(outgoing))
    assert result == Response(200, ((b"content-length", b"2"),), b"ok")
    assert server.requests == [
        b"POST /hook?x=1 HTTP/1.1\r\nHost: 127.0.0.1:%d\r\nAccept-Encoding: identity\r\n"
        b"Content-Type: application/json\r\nwebhook-id: dlv_1\r\nUser-Agent: redrive\r\n"
        b"Content-Length: %d\r\n\r\n%b" % (server.port, len(BODY), BODY)
    ]


COMPLETE_HEAD_CASES = [
    # name, steps after the request was read, status, body, truncated
    (
        "interim",
        [Send(b"HTTP/1.1 100 C\r\n\r\n"), Send(b"HTTP/1.1 103 E\r\nA: b\r\n\r\n"), Send(OK)],
        200,
        b"ok",
        False,
    ),
    (
        "chunked",
        [Send(HEAD + b"Transfer-Encoding: chunked\r\n\r\n2\r\nok\r\n"), Send(b"0\r\n\r\n")],
        200,
        b"ok",
        False,
    ),
    ("close-delimited, FIN", [Send(HEAD + b"\r\nok"), Fin()], 200, b"ok", False),
    ("close-delimited, half-close", [Send(HEAD + b"\r\nok"), HalfClose()], 200, b"ok", False),
    ("redirect", [Send(b"HTTP/1.1 307 T\r\nLocation: /other\r\nContent-Length: 0\r\n\r\n")], 307, b"", False),
    (
        "gzip",
        [Send(HEAD + b"Content-Encoding: gzip\r\nContent-Length: 3\r\n\r\n\x1f\x8bX")],
        200,
        b"\x1f\x8bX",
        False,
    ),
    ("204, chunked", [Send(b"HTTP/1.1 204 N\r\nTransfer-Encoding: chunked\r\n\r\n")], 204, b"", False),
    (
        "length and chunked",
        [Send(HEAD + b"Content-Length: 2\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n")],
        200,
        b"",
        True,
    ),
    ("FIN mid-body", [Send(HEAD + b"Content-Length: 20\r\n\r\nhello"), Fin()], 200, b"hello", True),
    ("FIN after head", [Send(HEAD + b"Content-Length: 20\r\n\r\n"), Fin()], 200, b"", True),
    (
        "FIN mid-chunk",
        [Send(HEAD + b"Transfer-Encoding: chunked\r\n\r\n9\r\nhello"), Fin()],
        200,
        b"hello",
        True,
    ),
    ("RST after head", [Send(HEAD + b"Content-Length: 20\r\n\r\n"), Rst()], 200, b"", True),
    ("body over the cap", [Send(HEAD + b"Content-Length: 99\r\n\r\n" + b"a" * 99)], 200, b"a" * 50, True),
    ("endless body", [Send(HEAD + b"\r\n"), Flood(b"a" * 4096)], 200, b"a" * 50, True),
    (
        "endless chunks",
        [Send(HEAD + b"Transfer-Encoding: chunked\r\n\r\n"), Flood(b"3\r\naaa\r\n" * 500)],
        200,
        b"a" * 50,
        True,
    ),
    ("drip body", [Send(HEAD + b"Content-Length: 9000\r\n\r\na"), Drip(b"a" * 8999, 0.05)], 200, None, True),
    ("silent body", [Send(HEAD + b"Content-Length: 9\r\n\r\nab"), StopReading()], 200, b"ab", True),
    ("surplus", [Send(OK + OK)], 200, b"ok", False),
]


@pytest.mark.promise("outcome-on-headers", "deadlines-each", "reset-everywhere", "body-cap")
@both_loops
@pytest.mark.parametrize(
    ("steps", "status", "body", "truncated"),
    [case[1:] for case in COMPLETE_HEAD_CASES],
    ids=[case[0] for case in COMPLETE_HEAD_CASES],
)
def test_response_status_decides_the_result_despite_errors_in_the_body(run, steps, status, body, truncated):
    body_cap = 9000 if body is None else 50  # the dripping body must not reach the cap
    result, server = exchange(run, [ReadRequest(), *steps], LONG.total, max_response_body=body_cap)
    assert isinstance(result, Response)
    assert (result.status, result.truncated) == (status, truncated)
    assert result.body == body or (body is None and set(result.body) == {97})
    assert len(server.requests) == 1
    assert server.connections == 1


@pytest.mark.promise("outcome-on-headers", "reset-everywhere")
@both_loops
def test_reset_during_the_body_returns_a_truncated_response(run):
    # A reset may overtake the bytes before it, so it waits until the head has been parsed.
    async def main(server: ScriptedServer) -> object:
        return await send_once(request(endpoint(server.port), on_head=parsed.set))

    parsed = threading.Event()
    steps = [ReadRequest(), Send(HEAD + b"Content-Length: 20\r\n\r\nhello"), Wait(parsed), Rst()]
    with ScriptedServer(steps) as server:
        assert run(main(server)) == Response(200, ((b"content-length", b"20"),), b"hello", truncated=True)
    assert len(server.requests) == 1


MISSING_HEAD_CASES = [
    # name, steps, phase, fault, details, requests seen
    ("FIN after the request", [ReadRequest(), Fin()], Phase.SEND, Fault.LOST, {"eof", "ECONNRESET"}, 1),
    ("RST after the request", [ReadRequest(), Rst()], Phase.SEND, Fault.LOST, {"ECONNRESET"}, 1),
    ("half-close after the request", [ReadRequest(), HalfClose()], Phase.SEND, Fault.LOST, {"eof"}, 1),
    (
        "FIN after an interim",
        [ReadRequest(), Send(b"HTTP/1.1 100 C\r\n\r\n"), Fin()],
        Phase.SEND,
        Fault.LOST,
        {"eof"},
        1,
    ),
    ("FIN mid-head", [ReadRequest(), Send(HEAD + b"X: y"), Fin()], Phase.HEAD, Fault.LOST, {"eof"}, 1),
    ("FIN mid-status", [ReadRequest(), Send(b"HTT"), Fin()], Phase.HEAD, Fault.LOST, {"eof"}, 1),
    ("never answers", [ReadRequest(), StopReading()], Phase.SEND, Fault.TIMEOUT, {"first_byte"}, 1),
    ("stops mid-head", [ReadRequest(), Send(HEAD), StopReading()], Phase.HEAD, Fault.TIMEOUT, {"total"}, 1),
    (
        "drips its head",
        [ReadRequest(), Send(HEAD[:1]), Drip(HEAD[1:] + b"X" * 500, 0.05)],
        Phase.HEAD,
        Fault.TIMEOUT,
        {"total"},
        1,
    ),
    (
        "interim for ever",
        [ReadRequest(), Send(b"HTTP/1.1 102 P\r\n\r\n"), StopReading()],
        Phase.SEND,
        Fault.TIMEOUT,
        {"total"},
        1,
    ),
    (
        "interim flood",
        [ReadRequest(), Flood(b"HTTP/1.1 102 P\r\n\r\n" * 9)],
        Phase.HEAD,
        Fault.MALFORMED,
        {"interim_limit"},
        1,
    ),
    (
        "header flood",
        [ReadRequest(), Send(HEAD), Flood(b"X: y\r\n" * 999)],
        Phase.HEAD,
        Fault.MALFORMED,
        {"head_too_large"},
        1,
    ),
    ("SSH", [ReadRequest(), Send(b"SSH-2.0-x\r\n")], Phase.HEAD, Fault.MALFORMED, {"not_http_1"}, 1),
    (
        "switching",
        [ReadRequest(), Send(b"HTTP/1.1 101 S\r\nUpgrade: x\r\nConnection: Upgrade\r\n\r\n")],
        Phase.HEAD,
        Fault.MALFORMED,
        {"upgrade"},
        1,
    ),
]


@pytest.mark.promise(
    "unknown-after-write", "one-attempt-one-request", "deadlines-each", "sender-on-either-loop", "reset-everywhere"
)
@both_loops
@pytest.mark.parametrize(
    ("steps", "phase", "fault", "details", "count"),
    [case[1:] for case in MISSING_HEAD_CASES],
    ids=[case[0] for case in MISSING_HEAD_CASES],
)
def test_failure_before_response_headers_arrive_is_reported_as_possibly_delivered(
    run, steps, phase, fault, details, count
):
    result, server = exchange(run, steps, LONG.first_byte if "first_byte" in details else LONG.total)
    assert isinstance(result, TransportFailure)
    assert (result.phase, result.fault, result.sent) == (phase, fault, True)
    assert result.detail in details
    assert len(server.requests) == count
    assert server.connections == 1


@pytest.mark.promise("unknown-after-write", "deadlines-each")
@both_loops
def test_request_to_a_server_that_never_reads_the_body_fails_at_the_total_timeout(run):
    with ScriptedServer([ReadBytes(1), StopReading()]) as server:
        outgoing = request(endpoint(server.port), b"x" * 16_000_000, timeouts=Timeouts(first_byte=2000, total=1000))
        result = run(time_out(send_once(outgoing), 1000, lambda: server.requests))
    assert result == TransportFailure(Phase.SEND, Fault.TIMEOUT, True, "total")


@both_loops
def test_early_response_during_upload_is_returned(run):
    raw_response = b"HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\n\r\n"
    with ScriptedServer([ReadBytes(1000), Send(raw_response), StopReading()]) as server:
        result = run(send_once(request(endpoint(server.port), b"x" * 16_000_000)))
    assert result == Response(413, ((b"content-length", b"0"),))
    assert server.connections == 1


@pytest.mark.promise("unsent-exact", "one-attempt-one-request", "reset-everywhere")
@both_loops
@pytest.mark.parametrize("steps", [[Fin()], [Rst()], [ReadBytes(10), Fin()], [ReadBytes(10), Rst()]])
def test_disconnect_is_reported_as_sent_only_if_the_write_began(run, steps):
    calls: list[str] = []
    with ScriptedServer(steps) as server:
        result = run(send_once(request(endpoint(server.port), b"x" * 500_000, on_send=lambda: calls.append("send"))))
    assert isinstance(result, TransportFailure)
    assert result.fault is Fault.LOST
    assert result.sent == bool(calls)
    assert result.phase is (Phase.SEND if calls else Phase.CONNECT)
    assert server.connections == 1


def test_no_request_is_sent_to_a_server_that_sends_data_first():
    banner = b"220 mail.example ESMTP\r\n"

    async def main(server: ScriptedServer) -> object:
        # The banner is in the kernel before the sender looks: its connection is held back until then.
        outgoing = request(endpoint(server.port), on_send=lambda: calls.append("send"))
        real = dial.Dialler._start_transport

        async def slow(self, *args):  # type: ignore[no-untyped-def]
            connection: SenderConnection = await real(self, *args)
            while connection.broken is None:
                await asyncio.sleep(0)
            return connection

        dial.Dialler._start_transport = slow  # type: ignore[method-assign]
        try:
            return await send_once(outgoing)
        finally:
            dial.Dialler._start_transport = real  # type: ignore[method-assign]

    calls: list[str] = []
    with ScriptedServer([Send(banner)]) as server:
        result = asyncio.run(main(server))
    assert result == TransportFailure(Phase.CONNECT, Fault.MALFORMED, False, "unsolicited")
    assert calls == []
    assert server.requests == []


@both_loops
def test_exception_in_the_on_send_hook_sends_nothing_and_frees_the_connection(run):
    class Refused(Exception):
        pass

    def refuse() -> None:
        raise Refused

    async def main(port: int) -> tuple[object, int]:
        sender = Sender()
        try:
            with pytest.raises(Refused):
                await sender.send(request(endpoint(port), b"never", on_send=refuse))
            open_connections = sender.connections
            return await sender.send(request(endpoint(port), b"second")), open_connections
        finally:
            await sender.close()

    # The first connection waits for a request that never comes: it ends when the sender closes it.
    with ScriptedServer([ReadRequest()], [ReadRequest(), Send(OK)]) as server:
        result, open_connections = run(main(server.port))
    assert isinstance(result, Response)
    assert open_connections == 0
    assert [sent.rpartition(b"\r\n\r\n")[2] for sent in server.requests] == [b"second"]


@pytest.mark.promise("one-attempt-one-request")
@both_loops
def test_send_and_response_hooks_are_each_called_once_in_order(run):
    calls: list[str] = []
    with ScriptedServer([ReadRequest(), Send(b"HTTP/1.1 100 C\r\n\r\n"), Send(OK), ReadRequest(), Send(OK)]) as server:
        outgoing = request(
            endpoint(server.port),
            on_send=lambda: calls.append("send"),
            on_head=lambda: calls.append("head"),
        )
        run(send_once(outgoing))
    assert calls == ["send", "head"]
    assert len(server.requests) == 1
