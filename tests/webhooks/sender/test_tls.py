"""TLS: who is believed, who is not, and that a refused handshake is certainly unsent."""

import asyncio
import os
import ssl
import subprocess
import threading
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization
from tests.support.certificates import Authority, KeyPair
from tests.support.cli_rig import ok
from tests.support.scripted_server import (
    OK,
    Fin,
    ReadBytes,
    ReadRequest,
    Rst,
    ScriptedServer,
    Send,
    StopReading,
    Tunnel,
    Wait,
)
from tests.support.sender_rig import (
    LONG,
    FakeResolver,
    Fault,
    Phase,
    Proxy,
    Response,
    Sender,
    Tls,
    TransportFailure,
    both_loops,
    endpoint,
    open_files,
    request,
    send_once,
    time_out,
)
from tests.support.services.needs import required
from tests.support.waiting import DEADLINE_S
from tests.support.wording import mentions

from redrive.webhooks.sender.pool import Pools

SERVE = [ReadRequest(), Send(OK)]


class Keys:
    """Everything that the tests need, made once."""

    def __init__(self, folder: Path) -> None:
        self.ca = Authority(folder, "ca")
        self.other_ca = Authority(folder, "other-ca")
        self.good = self.ca.issue("good", host="a.example")
        self.by_ip = self.ca.issue("by-ip", host="127.0.0.1")
        self.wrong_host = self.ca.issue("wrong-host", host="b.example")
        self.expired = self.ca.issue("expired", host="a.example", expired=True)
        self.client = self.ca.issue("client", host="client.example")
        self.stranger = self.other_ca.issue("stranger", host="client.example")


@pytest.fixture(scope="module")
def keys(tmp_path_factory):
    return Keys(tmp_path_factory.mktemp("keys"))


def server_context(pair: KeyPair, *, clients: str | None = None, tls12: bool = False) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pair.cert_file, pair.key_file)
    context.set_alpn_protocols(["h2", "http/1.1"])
    if clients is not None:
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_verify_locations(clients)
    if tls12:
        context.maximum_version = ssl.TLSVersion.TLSv1_2
    return context


NAMES = {"a_example": ["127.0.0.1"]}


def https_endpoint(port: int, host: str = "a.example", **options):  # type: ignore[no-untyped-def]
    return endpoint(port, host, scheme="https", **options)


@pytest.mark.promise("tls-own-ca")
@both_loops
@pytest.mark.parametrize("tls12", [True, False])
def test_certificate_from_a_trusted_ca_with_the_right_name_is_accepted(run, keys, tls12):
    async def main() -> None:
        sender = Sender(resolver=FakeResolver(**NAMES))
        for number in range(5):
            target = https_endpoint(server.port, tls=Tls(ca_file=keys.ca.file))
            result = await sender.send(request(target, b"%d" % number))
            assert result == Response(200, ((b"content-length", b"2"),), b"ok")
        await sender.close()

    with ScriptedServer(SERVE * 5, tls=server_context(keys.good, tls12=tls12)) as server:
        run(main())
        sock = server.peers[0].sock
    assert isinstance(sock, ssl.SSLSocket)
    assert server.connections == 1  # session tickets are not taken for an end
    assert len(server.requests) == 5


def test_sni_and_alpn_are_sent(keys):
    server_names: list[str | None] = []
    context = server_context(keys.good)
    context.sni_callback = lambda sock, name, ctx: server_names.append(name)
    alpn: list[str | None] = []

    class Alpn(ReadRequest):
        def run(self, peer):  # type: ignore[no-untyped-def]
            alpn.append(peer.sock.selected_alpn_protocol())
            super().run(peer)

    with ScriptedServer([Alpn(), Send(OK)], tls=context) as server:
        target = https_endpoint(server.port, tls=Tls(ca_file=keys.ca.file))
        assert isinstance(asyncio.run(send_once(request(target), resolver=FakeResolver(**NAMES))), Response)
    assert server_names == ["a.example"]
    assert alpn == ["http/1.1"]


@pytest.mark.promise("tls-own-ca")
@both_loops
def test_certificate_for_an_ip_literal_must_match_the_ip_address(run, keys):
    with ScriptedServer(SERVE, tls=server_context(keys.by_ip)) as server:
        target = https_endpoint(server.port, "127.0.0.1", tls=Tls(ca_file=keys.ca.file))
        assert isinstance(run(send_once(request(target))), Response)
    with ScriptedServer(SERVE, tls=server_context(keys.good)) as server:
        target = https_endpoint(server.port, "127.0.0.1", tls=Tls(ca_file=keys.ca.file))
        result = run(send_once(request(target)))
    assert result == TransportFailure(Phase.TLS, Fault.CERTIFICATE, False, "address_mismatch")
    assert server.requests == []


@pytest.mark.promise("unsent-exact", "sender-on-either-loop", "tls-own-ca")
@both_loops
@pytest.mark.parametrize(
    ("pair", "authority", "details"),
    [
        ("wrong_host", "ca", {"hostname_mismatch"}),
        ("expired", "ca", {"expired"}),
        ("good", "other_ca", {"unknown_issuer"}),
        ("good", None, {"unknown_issuer"}),
    ],
)
def test_nothing_is_sent_to_a_server_with_an_untrusted_certificate(run, keys, pair, authority, details):
    ca_file = None if authority is None else getattr(keys, authority).file
    with ScriptedServer(SERVE, tls=server_context(getattr(keys, pair))) as server:
        target = https_endpoint(server.port, tls=Tls(ca_file=ca_file))
        result = run(send_once(request(target), resolver=FakeResolver(**NAMES)))
    assert isinstance(result, TransportFailure)
    assert (result.phase, result.fault, result.sent) == (Phase.TLS, Fault.CERTIFICATE, False)
    assert result.detail in details
    assert server.requests == []


@pytest.mark.promise("tls-own-ca")
@both_loops
@pytest.mark.parametrize("tls12", [True, False])
def test_client_certificate_is_presented(run, keys, tls12):
    with ScriptedServer(SERVE, tls=server_context(keys.good, clients=keys.ca.file, tls12=tls12)) as server:
        tls = Tls(keys.ca.file, keys.client.cert_file, keys.client.key_file)
        result = run(send_once(request(https_endpoint(server.port, tls=tls)), resolver=FakeResolver(**NAMES)))
    assert isinstance(result, Response)
    assert len(server.requests) == 1


@both_loops
@pytest.mark.parametrize("pair", [None, "stranger"])
@pytest.mark.parametrize("tls12", [True, False])
def test_rejected_client_certificate_is_reported(run, keys, pair, tls12):
    client_pair = getattr(keys, pair) if pair else None
    tls = Tls(keys.ca.file, client_pair and client_pair.cert_file, client_pair and client_pair.key_file)
    calls: list[str] = []
    with ScriptedServer(SERVE, tls=server_context(keys.good, clients=keys.ca.file, tls12=tls12)) as server:
        outgoing = request(https_endpoint(server.port, tls=tls), on_send=lambda: calls.append("x"))
        result = run(send_once(outgoing, resolver=FakeResolver(**NAMES)))
    assert isinstance(result, TransportFailure)
    assert result.sent == bool(calls)
    assert result.phase is (Phase.SEND if calls else Phase.TLS)
    if tls12:  # refused within the handshake
        assert not calls
        assert result.fault in (Fault.CERTIFICATE, Fault.REFUSED), result
    else:
        # TLS 1.3 lets a client write before the server has looked; the server then closes with the request
        # unread, and its reset may overtake its alert, also before the request is on its way.
        lost = result.fault is Fault.LOST and (
            result.detail == "ECONNRESET" or (not calls and result.detail == "closed")
        )
        assert result.fault is Fault.CERTIFICATE or lost, result
    assert server.requests == []


@pytest.mark.slow
@pytest.mark.promise("deadlines-each")
@both_loops
def test_unanswered_handshake_times_out(run, keys):
    async def main() -> None:
        sender = Sender(resolver=FakeResolver(**NAMES))
        target = https_endpoint(server.port, tls=Tls(ca_file=keys.ca.file))
        before = 0
        for number in range(4):
            send = sender.send(request(target, timeouts=LONG))
            result = await time_out(
                send, LONG.tls, lambda number=number: sum(bool(peer.received) for peer in server.peers) > number
            )
            assert result == TransportFailure(Phase.TLS, Fault.TIMEOUT, False, "tls")
            assert sender.connections == 0
            if number:
                assert open_files() == before + number  # one each: the server's own end
            else:
                before = open_files()
        await sender.close()

    with ScriptedServer([ReadBytes(1), StopReading()]) as server:
        run(main())
    assert server.connections == 4


@pytest.mark.promise("unsent-exact", "reset-everywhere")
@both_loops
@pytest.mark.parametrize(
    ("steps", "faults"),
    [
        ([Fin()], {Fault.LOST}),
        ([Rst()], {Fault.LOST}),
        ([Send(b"HTTP/1.1 400 Bad\r\n\r\n")], {Fault.REFUSED}),
        ([Send(b"\x15\x03\x01\x00\x02\x02\x28")], {Fault.REFUSED}),
    ],
)
def test_server_that_does_not_speak_tls_is_reported_as_request_not_sent(run, keys, steps, faults):
    with ScriptedServer(steps) as server:
        target = https_endpoint(server.port, tls=Tls(ca_file=keys.ca.file))
        result = run(send_once(request(target), resolver=FakeResolver(**NAMES)))
    assert isinstance(result, TransportFailure)
    assert not result.sent
    # A reset may come before the first byte of the handshake.
    assert result.phase is Phase.TLS or (result.phase is Phase.CONNECT and result.fault is Fault.LOST)
    assert result.fault in faults, result


@pytest.mark.promise("tls-own-ca")
@both_loops
@pytest.mark.parametrize("broken", ["missing", "garbage", "encrypted", "mismatch"])
def test_invalid_client_certificate_or_key_is_reported_as_a_local_fault(run, keys, tmp_path, broken):
    cert, key = keys.client.cert_file, str(tmp_path / "client.key")
    if broken == "garbage":
        Path(key).write_text("not a key")
    elif broken == "encrypted":
        Path(key).write_bytes(
            keys.client.key.private_bytes(
                serialization.Encoding.PEM,
                serialization.PrivateFormat.PKCS8,
                serialization.BestAvailableEncryption(b"secret"),
            )
        )
    elif broken == "mismatch":
        key = keys.stranger.key_file
    with ScriptedServer(SERVE, tls=server_context(keys.good)) as server:
        target = https_endpoint(server.port, tls=Tls(keys.ca.file, cert, key))
        result = run(send_once(request(target), resolver=FakeResolver(**NAMES)))
    assert isinstance(result, TransportFailure)
    assert (result.phase, result.fault, result.sent) == (Phase.TLS, Fault.OURS, False)
    faulty_setting = "client_cert_file" if broken in ("encrypted", "mismatch") else "client_key_file"
    assert result.detail.startswith(f"key_material_{faulty_setting}_")
    assert server.connections == 0


@pytest.mark.promise("tls-own-ca")
def test_der_encoded_ca_file_is_reported_when_the_destination_is_saved(keys, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    der = tmp_path / "ca.cer"
    der.write_bytes(ssl.PEM_cert_to_DER_cert(Path(keys.ca.file).read_text()))
    ok("init")
    added = ok("destination", "add", "a", "https://example.com/", "--ca-file", str(der))
    assert mentions(added.err, f"ca_file {der} cannot", "not_pem", "PEM")
    assert "cannot be used" not in ok("destination", "change", "a", "--max-attempts", "7").err
    assert "cannot be used" not in ok("destination", "change", "a", "--ca-file", keys.ca.file).err
    changed = ok("destination", "change", "a", "--client-cert-file", "/nowhere/client.pem")
    assert mentions(changed.err, "client_cert_file /nowhere/client.pem cannot", "FileNotFoundError")


@pytest.mark.promise("no-authorities")
@pytest.mark.parametrize("store", ["missing", "empty"])
def test_missing_system_ca_store_is_a_local_fault_and_sends_nothing(keys, tmp_path, monkeypatch, store):
    bundle, folder = tmp_path / "bundle.pem", tmp_path / "certs"
    if store == "empty":
        bundle.touch()
        folder.mkdir()
    monkeypatch.setenv("SSL_CERT_FILE", str(bundle))
    monkeypatch.setenv("SSL_CERT_DIR", str(folder))

    async def main() -> None:
        sender = Sender(resolver=FakeResolver(**NAMES))
        result = await sender.send(request(https_endpoint(server.port)))
        assert result == TransportFailure(Phase.TLS, Fault.OURS, False, "no_authorities")
        # Once they are installed nothing has to be restarted.
        if store == "missing":
            bundle.write_bytes(Path(keys.ca.file).read_bytes())
        else:
            name = subprocess.check_output(
                [required("OpenSSL"), "x509", "-hash", "-noout", "-in", keys.ca.file], text=True
            )
            (folder / f"{name.strip()}.0").symlink_to(keys.ca.file)
        assert isinstance(await sender.send(request(https_endpoint(server.port))), Response)
        await sender.close()

    with ScriptedServer(SERVE, tls=server_context(keys.good)) as server:
        asyncio.run(main())
    assert len(server.requests) == 1


def test_unusable_ca_file_is_a_local_fault(tmp_path):
    for text in (None, "", "not a certificate"):
        path = tmp_path / "ca.pem"
        if text is not None:
            path.write_text(text)
        result = asyncio.run(
            send_once(request(https_endpoint(443, tls=Tls(ca_file=str(path)))), resolver=FakeResolver(**NAMES))
        )
        assert isinstance(result, TransportFailure)
        assert (result.phase, result.fault, result.sent) == (Phase.TLS, Fault.OURS, False)


def test_changed_ca_file_is_reloaded(keys, tmp_path):
    path = tmp_path / "ca.pem"
    path.write_bytes(Path(keys.other_ca.file).read_bytes())

    async def main() -> None:
        sender = Sender(resolver=FakeResolver(**NAMES))
        target = https_endpoint(server.port, tls=Tls(ca_file=str(path)))
        refused = await sender.send(request(target))
        assert refused == TransportFailure(Phase.TLS, Fault.CERTIFICATE, False, "unknown_issuer")
        path.write_bytes(Path(keys.ca.file).read_bytes())
        os.utime(path, ns=(1, 1))
        assert isinstance(await sender.send(request(target)), Response)
        await sender.close()

    with ScriptedServer(SERVE, tls=server_context(keys.good)) as server:
        asyncio.run(main())
    assert len(server.requests) == 1


@pytest.mark.promise("stale-connection-replaced")
@both_loops
@pytest.mark.parametrize("end", [Fin(), Rst()])
def test_an_idle_tls_connection_that_ended_is_replaced(run, keys, end):
    async def main() -> None:
        sender = Sender(resolver=FakeResolver(**NAMES))
        target = https_endpoint(server.port, tls=Tls(ca_file=keys.ca.file))
        assert isinstance(await sender.send(request(target, b"first")), Response)
        go.set()
        assert server.peers[0].closed.wait(DEADLINE_S)
        assert isinstance(await sender.send(request(target, b"second")), Response)
        await sender.close()

    go = threading.Event()
    with ScriptedServer([*SERVE, Wait(go), end], SERVE, tls=server_context(keys.good)) as server:
        run(main())
    assert [raw_request.rpartition(b"\r\n")[2] for raw_request in server.requests] == [b"first", b"second"]


@pytest.mark.promise("proxy-connect")
@both_loops
def test_tls_through_a_proxy_verifies_the_target(run, keys):
    with (
        ScriptedServer(SERVE, tls=server_context(keys.good)) as server,
        ScriptedServer([ReadRequest(), Tunnel()]) as proxy,
    ):
        options = {"tls": Tls(ca_file=keys.ca.file), "proxy": Proxy("127.0.0.1", proxy.port)}
        result = run(send_once(request(https_endpoint(server.port, **options)), resolver=FakeResolver(**NAMES)))
        assert isinstance(result, Response)
        result = run(
            send_once(
                request(https_endpoint(server.port, "b.example", **options)),
                resolver=FakeResolver(b_example=["127.0.0.1"]),
            )
        )
        assert result == TransportFailure(Phase.TLS, Fault.CERTIFICATE, False, "hostname_mismatch")
    assert len(server.requests) == 1


@both_loops
def test_large_bodies_pass_through_tls_unchanged(run, keys):
    body = bytes(range(256)) * 4096
    with ScriptedServer(SERVE, tls=server_context(keys.good)) as server:
        target = https_endpoint(server.port, tls=Tls(ca_file=keys.ca.file))
        result = run(send_once(request(target, body), resolver=FakeResolver(**NAMES)))
    assert isinstance(result, Response)
    assert server.requests[0].endswith(b"\r\n\r\n" + body)


@both_loops
def test_send_that_is_cancelled_as_its_connection_opens_leaves_nothing_to_close(run, keys, monkeypatch):
    async def main():
        opened = Pools.opened

        def open_and_cancel(pools, connection):
            opened(pools, connection)
            asyncio.get_running_loop().call_soon(sending.cancel)

        monkeypatch.setattr(Pools, "opened", open_and_cancel)
        with ScriptedServer(SERVE, tls=server_context(keys.good)) as server:
            sender = Sender(resolver=FakeResolver(**NAMES))
            sending = asyncio.create_task(
                sender.send(request(https_endpoint(server.port, tls=Tls(ca_file=keys.ca.file))))
            )
            with pytest.raises(asyncio.CancelledError):
                await sending
            await sender.close()
            assert sender.connections == 0

    run(main())
