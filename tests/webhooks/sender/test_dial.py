"""Names, the guard, connecting, the proxy: every failure here is certainly unsent."""

import asyncio
import errno
import resource
import socket
import threading
from ipaddress import ip_address

import pytest
from tests.support.scripted_server import (
    OK,
    Fin,
    ReadRequest,
    Rst,
    ScriptedServer,
    Send,
    StopReading,
    Tunnel,
)
from tests.support.sender_rig import (
    LONG,
    FakeResolver,
    Fault,
    Phase,
    Proxy,
    Response,
    Sender,
    Timeouts,
    TransportFailure,
    allow,
    both_loops,
    closed_port,
    endpoint,
    no_loopback,
    only_loopback,
    open_files,
    request,
    send_once,
    skip_time,
    time_out,
)
from tests.support.services.needs import required
from tests.support.waiting import DEADLINE_S, NEVER_S

from redrive.webhooks.sender.request import IPAddress
from redrive.webhooks.sender.resolver import SystemResolver

SERVE = [ReadRequest(), Send(OK)]


# -- names -----------------------------------------------------------------------------------------


@pytest.mark.promise("unsent-exact", "deadlines-each")
@both_loops
@pytest.mark.parametrize(
    ("dns_result", "fault", "detail"),
    [
        (socket.gaierror(socket.EAI_NONAME, "x"), Fault.REFUSED, "EAI_NONAME"),
        (socket.gaierror(socket.EAI_AGAIN, "x"), Fault.REFUSED, "EAI_AGAIN"),
        (socket.gaierror(socket.EAI_MEMORY, "x"), Fault.OURS, "EAI_MEMORY"),
        (OSError(errno.EMFILE, "x"), Fault.OURS, "EMFILE"),
        ([], Fault.REFUSED, "EAI_NODATA"),
        (["not an address"], Fault.REFUSED, "bad_answer"),
        (None, Fault.TIMEOUT, "dns"),
    ],
)
def test_dns_failure_is_reported_as_request_not_sent(run, dns_result, fault, detail):
    resolver = FakeResolver(a_example=dns_result)
    send = send_once(request(endpoint(80, "a.example"), timeouts=LONG), resolver=resolver)
    result = run(time_out(send, LONG.dns) if fault is Fault.TIMEOUT else send)
    assert result == TransportFailure(Phase.DNS, fault, False, detail)
    assert resolver.asked == ["a.example."]


@pytest.mark.promise("worker-slow-does-not-block")
@both_loops
def test_hanging_dns_lookup_does_not_block_another(run):
    async def main() -> None:
        release = threading.Event()

        def getaddrinfo(host: str, port: int) -> list[str]:
            if host == "hole.example.":
                release.wait(NEVER_S)
            return ["127.0.0.1"]

        sender = Sender(resolver=SystemResolver(getaddrinfo=getaddrinfo, max_lookups=4))
        hanging_sends = [
            asyncio.create_task(sender.send(request(endpoint(server.port, "hole.example"), timeouts=LONG)))
            for _ in range(30)
        ]
        await asyncio.sleep(0)
        for _ in range(3):
            result = await sender.send(request(endpoint(server.port, "a.example"), timeouts=LONG, fresh=True))
            assert isinstance(result, Response)
        assert not any(send.done() for send in hanging_sends)
        await skip_time(LONG.dns)
        for result in await asyncio.gather(*hanging_sends):
            assert result == TransportFailure(Phase.DNS, Fault.TIMEOUT, False, "dns")
        assert sender.connections == 0
        release.set()
        await sender.close()

    with ScriptedServer(SERVE) as server:
        run(main())
    assert len(server.requests) == 3


@both_loops
def test_request_to_localhost_works_with_the_system_resolver(run):
    with ScriptedServer(SERVE) as server:
        result = run(send_once(request(endpoint(server.port, "localhost", guard=only_loopback))))
    assert isinstance(result, Response)
    assert b"Host: localhost:%d\r\n" % server.port in server.requests[0]


# -- the guard -------------------------------------------------------------------------------------


@pytest.mark.promise("guard-create-and-dial")
@pytest.mark.parametrize(
    "host", ["127.0.0.1", "127.1", "2130706433", "0x7f000001", "0177.0.0.1", "::1", "::ffff:127.0.0.1"]
)
def test_ssrf_check_uses_the_parsed_form_of_an_ip_literal(host):
    checked_addresses: list[IPAddress] = []

    def guard(address: IPAddress) -> str | None:
        checked_addresses.append(address)
        return "no"

    with ScriptedServer(SERVE) as server:
        result = asyncio.run(send_once(request(endpoint(server.port, host, guard=guard))))
    assert result == TransportFailure(Phase.GUARD, Fault.FORBIDDEN, False, "no")
    assert checked_addresses[0] in map(ip_address, ("127.0.0.1", "::1", "::ffff:127.0.0.1"))
    assert server.connections == 0


@pytest.mark.promise("guard-any-bad-rejects")
@pytest.mark.parametrize(
    "addresses", [["192.0.2.1", "127.0.0.1"], ["127.0.0.1", "192.0.2.1"], ["192.0.2.1", "::1"], ["::1"]]
)
def test_host_is_rejected_if_any_of_its_addresses_is_forbidden(addresses):
    with ScriptedServer(SERVE) as server:
        outgoing = request(endpoint(server.port, "a.example", guard=no_loopback))
        result = asyncio.run(send_once(outgoing, resolver=FakeResolver(a_example=addresses)))
    assert result == TransportFailure(Phase.GUARD, Fault.FORBIDDEN, False, "loopback")
    assert server.connections == 0


@pytest.mark.promise("guard-any-bad-rejects")
def test_ssrf_check_covers_every_address_of_a_long_dns_response():
    addresses = [f"192.0.2.{n}" for n in range(1, 100)] + ["127.0.0.1"]
    outgoing = request(endpoint(80, "a.example", guard=no_loopback))
    result = asyncio.run(send_once(outgoing, resolver=FakeResolver(a_example=addresses)))
    assert result == TransportFailure(Phase.GUARD, Fault.FORBIDDEN, False, "loopback")


@pytest.mark.promise("guard-any-bad-rejects")
def test_ipv6_address_with_a_zone_id_is_forbidden():
    outgoing = request(endpoint(80, "a.example"))
    result = asyncio.run(send_once(outgoing, resolver=FakeResolver(a_example=["fe80::1%1"])))
    assert result == TransportFailure(Phase.GUARD, Fault.FORBIDDEN, False, "zone")


@pytest.mark.promise("guard-create-and-dial")
def test_sender_connects_to_the_address_that_passed_the_ssrf_check():
    # A second answer would be a forbidden one: nobody asks twice.
    answers = [["127.0.0.1"], ["192.0.2.1"]]

    class Rebinding:
        async def resolve(self, host: str, port: int) -> list[str]:
            return answers.pop(0)

    with ScriptedServer(SERVE) as server:
        outgoing = request(endpoint(server.port, "a.example", guard=only_loopback))
        result = asyncio.run(send_once(outgoing, resolver=Rebinding()))
    assert isinstance(result, Response)
    assert answers == [["192.0.2.1"]]


# -- connecting ------------------------------------------------------------------------------------


@pytest.mark.promise("unsent-exact")
@both_loops
def test_refused_connection_is_reported_as_request_not_sent(run):
    result = run(send_once(request(endpoint(closed_port()))))
    assert result == TransportFailure(Phase.CONNECT, Fault.REFUSED, False, "ECONNREFUSED")


@both_loops
def test_the_next_address_is_tried_after_a_refusal(run):
    required("127.0.0.2")
    with ScriptedServer(SERVE) as server:
        names = FakeResolver(a_example=["127.0.0.2", "::1", "127.0.0.1"])
        result = run(send_once(request(endpoint(server.port, "a.example")), resolver=names))
    assert isinstance(result, Response)
    assert len(server.requests) == 1


class FullBacklog:
    """A port whose connection queue is full: a SYN gets no answer."""

    def __enter__(self) -> FullBacklog:
        required("Linux")  # relies on how its kernel treats a full backlog
        self._sockets = [socket.socket()]
        self._sockets[0].bind(("127.0.0.2", 0))
        self._sockets[0].listen(0)
        self.port = self._sockets[0].getsockname()[1]
        for _ in range(4):
            filler = socket.socket()
            filler.setblocking(False)
            filler.connect_ex(("127.0.0.2", self.port))
            self._sockets.append(filler)
        return self

    def __exit__(self, *_: object) -> None:
        for sock in self._sockets:
            sock.close()


@pytest.mark.promise("unsent-exact", "deadlines-each")
@both_loops
def test_unresponsive_address_causes_a_connect_timeout(run):
    with FullBacklog() as blackhole:
        result = run(time_out(send_once(request(endpoint(blackhole.port, "127.0.0.2"), timeouts=LONG)), LONG.connect))
    assert result == TransportFailure(Phase.CONNECT, Fault.TIMEOUT, False, "connect")


@both_loops
def test_unresponsive_address_leaves_time_to_try_the_next_address(run):
    async def main() -> object:
        outgoing = request(endpoint(blackhole.port, "a.example"), timeouts=LONG)
        sending = asyncio.create_task(send_once(outgoing, resolver=names))
        await skip_time(LONG.connect / 2)
        return await asyncio.wait_for(sending, DEADLINE_S)

    names = FakeResolver(a_example=["127.0.0.2", "127.0.0.1"])
    with FullBacklog() as blackhole, socket.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(("127.0.0.1", blackhole.port))
        listener.listen()

        def serve() -> None:
            peer, _ = listener.accept()
            with peer:
                peer.recv(65_536)
                peer.sendall(OK)
                peer.recv(1)

        thread = threading.Thread(target=serve)
        thread.start()
        result = run(main())
        thread.join(DEADLINE_S)
    assert isinstance(result, Response)


@both_loops
def test_file_descriptor_exhaustion_is_attributed_to_the_sender_and_not_the_receiver(run):
    async def main() -> None:
        sender = Sender()
        outgoing = request(endpoint(9))
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        free = socket.socket()
        lowest = free.fileno()
        free.close()
        resource.setrlimit(resource.RLIMIT_NOFILE, (lowest, hard))
        try:
            result = await sender.send(outgoing)
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
        assert result == TransportFailure(Phase.CONNECT, Fault.OURS, False, "EMFILE")
        await sender.close()

    run(main())


@both_loops
def test_failures_leave_no_descriptor_open(run):
    async def main() -> None:
        port = closed_port()
        sender = Sender()
        await sender.send(request(endpoint(port)))
        before = open_files()
        for _ in range(50):
            await sender.send(request(endpoint(port)))
            await sender.send(request(endpoint(hole.port, "127.0.0.2"), timeouts=Timeouts(connect=0.001)))
        assert open_files() == before
        await sender.close()

    with FullBacklog() as hole:
        run(main())


# -- the proxy -------------------------------------------------------------------------------------


@pytest.mark.promise("proxy-connect")
@both_loops
def test_proxy_connect_uses_the_address_that_passed_the_ssrf_check(run):
    with ScriptedServer(SERVE * 2) as server, ScriptedServer([ReadRequest(), Tunnel()]) as proxy:
        target = endpoint(
            server.port, "a.example", guard=only_loopback, proxy=Proxy("127.0.0.1", proxy.port, b"Basic eDp5")
        )

        async def main() -> None:
            sender = Sender(resolver=FakeResolver(a_example=["127.0.0.1"]))
            for _ in range(2):
                assert isinstance(await sender.send(request(target)), Response)
            await sender.close()

        run(main())
    assert len(server.requests) == 2
    assert b"Host: a.example:%d\r\n" % server.port in server.requests[0]
    assert b"Basic" not in server.requests[0]
    assert proxy.connections == 1
    head = bytes(proxy.peers[0].received[: proxy.peers[0].read_to])
    authority = b"127.0.0.1:%d" % server.port
    assert head == (
        b"CONNECT %b HTTP/1.1\r\nHost: %b\r\nProxy-Authorization: Basic eDp5\r\n\r\n" % (authority, authority)
    )


@pytest.mark.promise("proxy-connect")
def test_ssrf_check_applies_to_the_target_and_not_the_proxy():
    with ScriptedServer(SERVE) as proxy:
        target = endpoint(80, "a.example", guard=no_loopback, proxy=Proxy("127.0.0.1", proxy.port))
        result = asyncio.run(send_once(request(target), resolver=FakeResolver(a_example=["127.0.0.1"])))
    assert result == TransportFailure(Phase.GUARD, Fault.FORBIDDEN, False, "loopback")
    assert proxy.connections == 0


@pytest.mark.promise("proxy-connect")
@both_loops
@pytest.mark.parametrize(
    ("steps", "fault", "detail"),
    [
        ([Send(b"HTTP/1.1 403 No\r\n\r\n")], Fault.REFUSED, "proxy_403"),
        ([Send(b"HTTP/1.0 502 Bad\r\nX: y\r\n\r\n")], Fault.REFUSED, "proxy_502"),
        ([Send(b"HTTP/1.1 302 F\r\nLocation: http://127.0.0.1/\r\n\r\n")], Fault.REFUSED, "proxy_302"),
        ([Send(b"HTTP/1.1 407 Auth\r\n\r\n")], Fault.OURS, "proxy_407"),
        ([Send(b"SSH-2.0\r\n\r\n")], Fault.MALFORMED, "not_http_1"),
        ([Send(b"HTTP/1.1 200 OK\r\n\r\nsurplus")], Fault.MALFORMED, "unsolicited"),
        ([Send(b"HTTP/1.1 200 OK\r\n" + b"X: y\r\n" * 5000)], Fault.MALFORMED, "head_too_large"),
        ([Send(b"HTTP/1.1 20"), Fin()], Fault.LOST, "eof"),
        ([Rst()], Fault.LOST, "ECONNRESET"),
        ([StopReading()], Fault.TIMEOUT, "connect"),
    ],
)
def test_proxy_failures_are_reported_as_unsent(run, steps, fault, detail):
    with ScriptedServer([ReadRequest(), *steps]) as proxy:
        target = endpoint(80, "192.0.2.1", proxy=Proxy("127.0.0.1", proxy.port))
        send = send_once(request(target, timeouts=LONG))
        result = run(time_out(send, LONG.connect, lambda: proxy.requests) if fault is Fault.TIMEOUT else send)
    assert result == TransportFailure(Phase.PROXY, fault, False, detail)
    assert [raw_request.split(b"\r\n")[0] for raw_request in proxy.requests] == [b"CONNECT 192.0.2.1:80 HTTP/1.1"]


@both_loops
@pytest.mark.parametrize(("host", "detail"), [("127.0.0.1", "ECONNREFUSED"), ("missing.example", "EAI_NONAME")])
def test_unreachable_proxy_is_reported_as_a_local_fault(run, host, detail):
    names = FakeResolver(missing_example=socket.gaierror(socket.EAI_NONAME, "x"))
    target = endpoint(80, "192.0.2.1", proxy=Proxy(host, closed_port()))
    result = run(send_once(request(target), resolver=names))
    assert result == TransportFailure(Phase.PROXY, Fault.OURS, False, detail)


@both_loops
def test_the_next_address_is_tried_through_the_proxy(run):
    refuse = [ReadRequest(), Send(b"HTTP/1.1 502 Bad\r\n\r\n"), Fin()]
    with ScriptedServer(SERVE) as server, ScriptedServer(refuse, [ReadRequest(), Tunnel()]) as proxy:
        target = endpoint(server.port, "a.example", guard=allow, proxy=Proxy("127.0.0.1", proxy.port))
        result = run(send_once(request(target), resolver=FakeResolver(a_example=["::1", "127.0.0.1"])))
    assert isinstance(result, Response)
    assert len(server.requests) == 1
    first_lines = [bytes(peer.received).split(b"\r\n")[0] for peer in proxy.peers]
    assert first_lines == [
        b"CONNECT [::1]:%d HTTP/1.1" % server.port,
        b"CONNECT 127.0.0.1:%d HTTP/1.1" % server.port,
    ]


@pytest.mark.promise("proxy-connect")
def test_proxy_environment_variables_are_ignored(monkeypatch):
    for name in ("http_proxy", "HTTP_PROXY", "https_proxy", "ALL_PROXY", "all_proxy"):
        monkeypatch.setenv(name, f"http://127.0.0.1:{closed_port()}")
    with ScriptedServer(SERVE) as server:
        assert isinstance(asyncio.run(send_once(request(endpoint(server.port)))), Response)
