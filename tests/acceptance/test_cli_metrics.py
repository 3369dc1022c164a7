"""``redrive metrics``: printed once, or served to Prometheus."""

from __future__ import annotations

import re
import signal
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from tests.acceptance.cli_rig import finished, ok, run, spawn
from tests.exposition import read

from redrive import Redrive, Retry


@pytest.fixture
def worked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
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
def test_what_a_worker_did_is_there_when_it_is_gone(worked: Path) -> None:
    page = read(ok("metrics").out)
    assert page.all("redrive_attempts_total", "handler", "outcome") == {
        ("mail", "delivered"): 2,
        ("mail", "retryable"): 1,
    }
    assert page("redrive_delivery_completion_seconds_count") == 2
    assert page("redrive_build_info", environment="development") == 1


@pytest.mark.promise("metrics-served")
@pytest.mark.full
def test_metrics_are_served_until_somebody_stops_it(worked: Path) -> None:
    server = spawn("metrics", "--listen", "127.0.0.1:0", cwd=worked)
    assert server.stderr is not None
    address = re.search(r"http://\S+?/metrics", server.stderr.readline())
    assert address
    with urllib.request.urlopen(address[0], timeout=20) as answer:
        assert answer.headers["content-type"].startswith("text/plain; version=0.0.4")
        assert read(answer.read().decode())("redrive_attempts_total") == 3
    with pytest.raises(urllib.error.HTTPError, match="404"):
        urllib.request.urlopen(address[0].removesuffix("metrics"), timeout=20)
    server.send_signal(signal.SIGTERM)
    assert finished(server).code == 0


@pytest.mark.promise("metrics-served")
def test_a_ledger_that_cannot_be_read_is_an_answer_and_not_the_end(worked: Path) -> None:
    from redrive.errors import LedgerUnavailable
    from redrive.insight.exporter import Exporter

    def away() -> str:
        raise LedgerUnavailable("the ledger is away")

    with Exporter("127.0.0.1", 0, away) as server:
        assert server.render() == (503, "the ledger is away\n")


@pytest.mark.parametrize("address", ["here", "127.0.0.1:", "127.0.0.1:99999", ":-1"])
@pytest.mark.full
def test_an_address_that_is_none_is_refused(worked: Path, address: str) -> None:
    ran = run("metrics", "--listen", address)
    assert ran.code == 2
    assert "127.0.0.1:9464" in ran.err
