"""TLS, credentials, lost responses and broker restarts."""

import asyncio
import contextlib
import gc
import logging
import os
import ssl
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from tests.support.broker_rig import FIXTURES, connect, new_queue
from tests.support.certificates import Authority
from tests.support.services.brokers import RabbitServer, RedisServer
from tests.support.services.process import free_port

from redrive.brokers.broker import BrokerError
from redrive.domain.message import QueueMessage

pytestmark = pytest.mark.slow

OK = ["delivered/ok"]
MESSAGE = QueueMessage(b"{}")


@dataclass
class Relay:
    """A proxy for a test broker. It loses the response to a request that contains ``DISCONNECT`` or ``SILENCE``."""

    url: str
    requests: bytes = b""


@contextlib.contextmanager
def relay(url: str, tls: ssl.SSLContext | None = None) -> Iterator[Relay]:
    target, port, stop = urlsplit(url).port, free_port(), asyncio.Event()
    state = Relay(url.replace(str(target), str(port)).replace("://", "s://" if tls else "://"))

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        sent = bytearray()

        async def forward(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
            try:
                while data := await source.read(65536):
                    if source is reader:
                        sent.extend(data)
                        state.requests += data
                    elif b"DISCONNECT" in sent:
                        return
                    elif b"SILENCE" in sent:
                        continue
                    sink.write(data)
            finally:
                if source is reader or b"SILENCE" not in sent:
                    sink.close()

        with contextlib.suppress(asyncio.CancelledError):
            responses, broker = await asyncio.open_connection("127.0.0.1", target)
            await asyncio.gather(forward(reader, broker), forward(responses, writer), return_exceptions=True)
        writer.transport.abort()

    with asyncio.Runner() as runner:
        loop = runner.get_loop()
        server = runner.run(asyncio.start_server(serve, "127.0.0.1", port, ssl=tls))
        thread = threading.Thread(target=loop.run_until_complete, args=[stop.wait()])
        thread.start()
        try:
            yield state
        finally:
            loop.call_soon_threadsafe(stop.set)
            thread.join()
            server.close()


@pytest.mark.parametrize("kind", FIXTURES)
@pytest.mark.parametrize(
    ("body", "category", "timeout"),
    [(b'"DISCONNECT"', "connection_lost", 60), pytest.param(b'"SILENCE"', "timeout_sent", 4, marks=pytest.mark.full)],
)
@pytest.mark.promise("send-no-hidden-retry")
@pytest.mark.full_except("connection_lost-60-redis-stream")
def test_lost_broker_response_is_an_unknown_outcome_and_the_broker_client_does_not_retry(
    request: pytest.FixtureRequest, kind: str, body: bytes, category: str, timeout: int
) -> None:
    table = new_queue(request, kind, timeout=timeout)
    with relay(table["url"]) as proxy, connect(table | {"url": proxy.url}) as client:
        client.setup()
        assert client.send(QueueMessage(body)) == [f"unknown/{category}"]
        assert client.send(MESSAGE) == OK
        assert client.depth().ready == 2
    gc.collect()  # a leaked socket raises ResourceWarning


@pytest.mark.parametrize("kind", FIXTURES)
@pytest.mark.usefixtures("sqs_url")
def test_an_unreachable_broker_is_retryable(request: pytest.FixtureRequest, kind: str) -> None:
    scheme = {"rabbitmq": "amqp", "sqs": "http"}.get(kind, "redis")
    with connect(new_queue(request, kind, url=f"{scheme}://127.0.0.1:{free_port()}")) as client:
        assert client.send(MESSAGE) == ["retryable/connect"]


@pytest.mark.parametrize("kind", FIXTURES)
@pytest.mark.promise("broker-tls-verified")
def test_broker_tls_verifies_the_certificate_authority_and_the_hostname(
    request: pytest.FixtureRequest, tmp_path: Path, kind: str
) -> None:
    table, authority = new_queue(request, kind), Authority(tmp_path, "authority")
    client_pair = authority.issue("client", host="client.test")
    identity = {} if kind == "sqs" else {"cert_file": client_pair.cert_file, "key_file": client_pair.key_file}
    trust = {"ca_file": authority.file}
    for host, options, valid in [("127.0.0.1", trust, True), ("127.0.0.1", {}, False), ("other.test", trust, False)]:
        pair = authority.issue("server", host=host)
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=authority.file)
        context.load_cert_chain(pair.cert_file, pair.key_file)
        context.verify_mode = ssl.CERT_REQUIRED if identity else ssl.CERT_NONE
        with relay(table["url"], context) as proxy, connect(table | identity | options | {"url": proxy.url}) as client:
            if valid:
                client.setup()
            assert client.send(MESSAGE) == (OK if valid else ["retryable/tls"])
            assert bool(proxy.requests) == valid


@pytest.mark.parametrize("kind", ["rabbitmq", "redis-stream", "bullmq"])
@pytest.mark.promise("broker-password-not-logged")
def test_a_refused_password_is_retryable_and_never_logged(
    request: pytest.FixtureRequest, caplog: pytest.LogCaptureFixture, kind: str
) -> None:
    caplog.set_level(logging.DEBUG)
    table = new_queue(request, kind)
    parts = urlsplit(table["url"])
    with connect(table | {"url": f"{parts.scheme}://shop:hunter2@127.0.0.1:{parts.port}"}) as client:
        assert client.send(MESSAGE) == ["retryable/credential_refused"]
        with pytest.raises(BrokerError) as caught:
            client.depth()
    assert caught.value.message in caplog.text
    assert "hunter2" not in caplog.text


def test_sqs_uses_the_aws_credential_chain_and_endpoint(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, tmp_path: Path
) -> None:
    caplog.set_level(logging.DEBUG)
    table, config = new_queue(request, "sqs"), tmp_path / "config"
    config.write_text("[profile shop]\nregion = eu-west-1\n")
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    with relay(table.pop("url")) as proxy, connect(table) as client:
        monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", os.devnull)
        monkeypatch.setenv("BOTO_CONFIG", os.devnull)
        monkeypatch.setenv("AWS_CONFIG_FILE", str(config))
        monkeypatch.setenv("AWS_PROFILE", "shop")
        monkeypatch.setenv("AWS_ENDPOINT_URL", proxy.url)
        assert client.send(MESSAGE) == ["retryable/credential_refused"]
        config.write_text(config.read_text() + "aws_access_key_id = FROMPROFILE\naws_secret_access_key = hunter2\n")
        client.setup()
        assert client.send(*[MESSAGE] * 11) == OK * 11
    assert b"Credential=FROMPROFILE/" in proxy.requests
    assert b"/eu-west-1/sqs/" in proxy.requests
    assert proxy.requests.count(b"AmazonSQS.SendMessageBatch") == 2
    assert "hunter2" not in caplog.text


@pytest.mark.critical
@pytest.mark.parametrize(
    ("kind", "server"), [("redis-stream", RedisServer), pytest.param("rabbitmq", RabbitServer, marks=pytest.mark.full)]
)
def test_a_tls_connection_recovers_from_a_broker_crash(
    request: pytest.FixtureRequest, tmp_path: Path, kind: str, server: type[RedisServer | RabbitServer]
) -> None:
    authority = Authority(tmp_path, "authority")
    pair = authority.issue("server", host="127.0.0.1")
    with server((Path(pair.cert_file), Path(pair.key_file))) as broker:
        url = broker.url.replace("://", "s://").replace(str(broker.port), str(broker.tls_port))
        with connect(new_queue(request, kind, url=url, ca_file=authority.file)) as client:
            client.setup()
            assert client.receive(1, 3 if kind == "rabbitmq" else 0) == []  # RabbitMQ saves new queues with a delay
            assert client.send(MESSAGE) == OK
            held = client.take(1)
            broker.kill()
            with pytest.raises(BrokerError):
                client.depth()
            client.ack(held)
            assert client.send(MESSAGE) == ["retryable/connect"]
            broker.start()
            assert client.send(QueueMessage(b"after")) == OK
            assert client.take(2 if kind == "rabbitmq" else 1)[-1].message.body == b"after"
