"""Validation, display and checking of the ``mechanism`` setting."""

import sys
from pathlib import Path

import pytest
from tests.support.certificates import Authority
from tests.support.cli_rig import ok, run
from tests.support.mechanism_rig import BROKERS
from tests.support.services.brokers import BrokerServer, RabbitServer, RedisServer
from tests.support.services.process import free_port

from redrive import Redrive
from redrive.errors import ConfigError


@pytest.fixture
def ledger(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    ok("init")


def finding(mechanism: str) -> dict[str, str]:
    checks = run("check", "--mechanism", mechanism, "-o", "json").json["checks"]
    return next(check for check in checks if check["check"] == "mechanism")


@pytest.mark.parametrize(
    "value",
    [
        "redis",
        "kafka://u:hunter2@127.0.0.1",
        "redis://u:hunter2@127.0.0.1:port",
        "redis://u:hunter2@127.0.0.1/jobs",
        "amqp://u:12/hunter2@127.0.0.1",
        "amqp://u:hunter2@127.0.0.1?queue=",
        "http://127.0.0.1/123/tickets.fifo",
        "http://u:hunter2@127.0.0.1/123/tickets",
        "http://127.0.0.1",
    ],
)
def test_invalid_broker_url_is_rejected_without_leaking_its_password(value: str) -> None:
    with pytest.raises(ConfigError) as raised:
        Redrive(mechanism=value)
    assert raised.value.param == "mechanism"
    assert "hunter2" not in str(raised.value.as_dict())


@pytest.mark.slow
@pytest.mark.usefixtures("ledger")
@pytest.mark.parametrize("mechanism", BROKERS, indirect=True)
@pytest.mark.full_except("redis")
def test_check_command_connects_to_the_broker_that_notifies_workers_of_jobs(mechanism: str) -> None:
    assert finding(mechanism.replace("redis:", "valkey:"))["state"] == "ok"


@pytest.mark.slow
@pytest.mark.usefixtures("ledger")
@pytest.mark.parametrize("kind", ["redis", "rabbitmq"])
@pytest.mark.full_except("rabbitmq")
def test_check_command_reports_broker_problems_without_the_password(kind: str, request: pytest.FixtureRequest) -> None:
    scheme, _, address = request.getfixturevalue(f"{kind}_url").partition("://")
    refused = f"{scheme}://nobody:hunter2@{address.rpartition('@')[2]}"
    unreachable = f"{scheme}://nobody:hunter2@127.0.0.1:{free_port()}"
    findings = [finding(url) for url in (refused, unreachable, f"{refused}?pasword=hunter2")]
    assert [check["state"] for check in findings] == ["warning", "warning", "failed"]
    assert "hunter2" not in str(findings) + ok("config", "--mechanism", refused).out


@pytest.mark.slow
@pytest.mark.usefixtures("ledger")
def test_missing_broker_client_library_error_names_the_extra_to_install(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "pika", None)
    monkeypatch.delitem(sys.modules, "redrive.worker.queues.rabbitmq", raising=False)
    check = finding(f"amqp://127.0.0.1:{free_port()}")
    assert check["state"] == "failed"
    assert "redrive[rabbitmq]" in check["advice"]


@pytest.mark.usefixtures("ledger")
def test_relay_command_fails_without_a_configured_broker() -> None:
    assert run("worker", "relay").code == 2


@pytest.mark.slow
@pytest.mark.usefixtures("ledger")
@pytest.mark.parametrize("kind", [RedisServer, pytest.param(RabbitServer, marks=pytest.mark.full)])
def test_tls_connection_verifies_the_broker_certificate_and_hostname(
    kind: type[BrokerServer], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority = Authority(tmp_path, "authority")
    pair = authority.issue("server", host="127.0.0.1")
    with kind(tls=(Path(pair.cert_file), Path(pair.key_file))) as server:
        url = server.url_format.format(server.tls_port).replace("://", "s://")
        assert finding(url)["state"] == "warning"
        monkeypatch.setenv("SSL_CERT_FILE", authority.file)
        assert finding(url)["state"] == "ok"
        assert finding(url.replace("127.0.0.1", "localhost"))["state"] == "warning"
