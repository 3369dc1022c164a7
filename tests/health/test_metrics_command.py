"""``redrive status metrics``: printed once, or served to Prometheus."""

import re
import signal
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from tests.support.cli_rig import ok, run, spawn, wait_for_exit
from tests.support.exposition import read
from tests.support.waiting import DEADLINE_S

from redrive import Redrive, Retry


@pytest.fixture
def used_ledger_dir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A folder with a ledger on which a worker made three attempts at two deliveries."""
    monkeypatch.chdir(tmp_path)
    app = Redrive()
    app.init()

    @app.handler("mail")
    async def mail(ctx: object, first: int) -> None:
        if ctx.attempt == first:  # type: ignore[attr-defined]
            raise Retry(after=0)

    for number in (0, 1):
        app.enqueue("mail", number, key=number)
    app.run(until_idle=True)
    app.close()
    return tmp_path


@pytest.mark.promise("metrics-outcomes")
@pytest.mark.full
def test_metrics_persist_after_the_worker_exits(used_ledger_dir: Path) -> None:
    page = read(ok("status", "metrics").out)
    assert page.all("redrive_attempts_total", "handler", "outcome") == {
        ("mail", "delivered"): 2,
        ("mail", "retryable"): 1,
    }
    assert page("redrive_delivery_completion_seconds_count") == 2
    assert page("redrive_build_info", environment="development") == 1


@pytest.mark.promise("metrics-served")
@pytest.mark.full
def test_metrics_are_served_until_sigterm(used_ledger_dir: Path) -> None:
    server = spawn("status", "metrics", "--listen", "127.0.0.1:0", cwd=used_ledger_dir)
    assert server.stderr is not None
    address = re.search(r"http://\S+?/metrics", server.stderr.readline())
    assert address
    with urllib.request.urlopen(address[0], timeout=DEADLINE_S) as response:
        assert response.headers["content-type"].startswith("text/plain; version=0.0.4")
        assert read(response.read().decode())("redrive_attempts_total") == 3
    with pytest.raises(urllib.error.HTTPError, match="404") as missing:
        urllib.request.urlopen(address[0].removesuffix("metrics"), timeout=DEADLINE_S)
    missing.value.close()
    server.send_signal(signal.SIGTERM)
    assert wait_for_exit(server).code == 0


@pytest.mark.slow
@pytest.mark.promise("metrics-served")
def test_exporter_returns_503_when_the_ledger_is_unavailable(used_ledger_dir: Path) -> None:
    from redrive.errors import LedgerUnavailable
    from redrive.health.exporter import Exporter

    def unavailable() -> str:
        raise LedgerUnavailable("the ledger is away")

    with Exporter("127.0.0.1", 0, unavailable) as server:
        assert server.scrapes.answer() == (503, "the ledger is away\n")


@pytest.mark.parametrize("address", ["here", "127.0.0.1:", "127.0.0.1:99999", ":-1"])
@pytest.mark.full
def test_invalid_listen_address_is_rejected(used_ledger_dir: Path, address: str) -> None:
    result = run("status", "metrics", "--listen", address)
    assert result.code == 2
    assert "127.0.0.1:9464" in result.err
