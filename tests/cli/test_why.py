"""``why``, ``figures``, and what ``status`` says of a load above the ceiling, on both kinds of ledger."""

import asyncio
import re
import time
from pathlib import Path
from typing import Any

import pytest
from tests.support.cli_rig import APP, call, environment, ok, run
from tests.support.wording import mentions

from redrive import Redrive
from redrive.domain.breaker import BreakerRules
from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import MINUTE
from redrive.domain.worker_report import TenantTally, WorkerReport
from redrive.ledger.limits import limit_scopes

pytestmark = pytest.mark.slow


@pytest.fixture(params=["sqlite", "postgres"])
def ledger(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """A ledger's URL, in the settings of the working directory, with an application for it."""
    url = f"sqlite:///{tmp_path / 'ledger.db'}"
    if request.param == "postgres":
        url = request.getfixturevalue("database")
    (tmp_path / "shop.py").write_text(APP.replace("Redrive(", f"Redrive({url!r}, ", 1))
    (tmp_path / "redrive.toml").write_text(f'ledger = "{url}"\nenvironment = "development"\nactor = "ops@host"\n')
    monkeypatch.chdir(tmp_path)
    for name in environment():
        if name.startswith("REDRIVE_"):
            monkeypatch.delenv(name)
    ok("init", "-q")
    return url


def enqueue(key: str, *flags: str, handler: str = "work") -> str:
    unknown_handler_flags = ("--allow-unknown", "--default-policy")
    delivery_id: str = ok("enqueue", handler, "1", "--key", key, *unknown_handler_flags, *flags, "-o", "json").json[
        "delivery"
    ]
    return delivery_id


def worker(app: Redrive, slots: int, *, report: WorkerReport | None = None) -> int:
    """A live worker of these slots, and what it says it did."""

    async def register() -> int:
        number = await app.ledger.register_worker("wrk_test", [("work", 1)], (), slots)
        if report is not None:
            await app.ledger.report(number, report, BreakerRules())
        return number

    return asyncio.run(register())


def slots_of_workers(url: str) -> list[int]:
    with Redrive(url) as app:
        table = "worker" if url.startswith("sqlite") else "{schema}.worker"
        return [row[0] for row in app.ledger.read_sync(lambda tx: tx.rows(f"SELECT slots FROM {table}"))]


@pytest.mark.promise("why")
@pytest.mark.full_except("sqlite")
def test_why_command_gives_the_same_explanation_in_text_and_json(ledger: str, tmp_path: Path) -> None:
    delivery = enqueue("a", "--tenant", "acme", "--delay", "45m")
    result = ok("why", delivery)
    assert mentions(result.out.splitlines()[0], "no worker", "redrive up")
    assert re.fullmatch(
        r"also: scheduled for \S+ \S+Z \(in 4[45] min\) \(attempt 1 of 24\)",
        result.out.splitlines()[1],
    )
    details = ok("why", delivery, "-o", "json").json
    assert (details["kind"], details["target"], details["delivery"]) == ("delivery", delivery, delivery)
    assert (details["code"], [also["code"] for also in details["also"]]) == ("no_worker", ["not_due", "age"])
    assert details["text"] == result.out.splitlines()[0]
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z", details["also"][0]["until_at"])
    with Redrive(ledger) as app:
        worker(app, 5)
    headline = ok("why", "acme").out.splitlines()[0]
    assert headline.startswith(f"nothing is due: the first, {delivery}, is scheduled for ")
    assert headline.endswith("; 1 scheduled for tenant acme")


@pytest.mark.full
def test_why_command_reports_an_exhausted_rate_limit(ledger: str, tmp_path: Path) -> None:
    ok("limit", "set", "--tenant", "acme", "--rate", "1/h")
    enqueue("a", "--tenant", "acme")
    assert call("worker", "--app", "shop:app", "--burst", "-q", "--slots", "3", cwd=tmp_path).code == 0
    assert slots_of_workers(ledger) == [3], "it says how many it has"
    waiting_id = enqueue("b", "--tenant", "acme")
    with Redrive(ledger) as app:
        worker(app, 5)
    pattern = r"waiting for tenant acme's rate limit of 1/h, next token in (59 min|1 h)"
    for target in ((waiting_id,), ("acme",), ("--tenant", "acme")):
        result = ok("why", *target)
        assert re.match(pattern, result.out), (target, result.out)
    for target in (("--handler", "work"), ()):
        result = ok("why", *target)
        assert re.match(f"the oldest, {waiting_id}, is {pattern}", result.out), (target, result.out)
        assert "drains" not in result.err, "the limit is not one of all that is asked about"
    details = ok("why", "acme", "-o", "json").json
    assert details["load"]["rate"] == "1/h"
    assert details["live"] == [
        {"state": "due", "count": {"count": 1, "more": False}, "first_at": details["live"][0]["first_at"]}
    ]


@pytest.mark.promise("overload-is-said")
@pytest.mark.full_except("sqlite")
def test_backlog_completion_estimate_is_shown_only_while_work_can_start(ledger: str) -> None:
    enqueue("a", "--tenant", "acme")

    def summary() -> tuple[str, bool, bool]:
        details = ok("why", "acme", "-o", "json").json
        has_load_line = any(line.startswith("load: ") for line in ok("why", "acme").err.splitlines())
        return details["code"], has_load_line, details["load"]["drain_us"] is not None

    assert summary() == ("no_worker", False, False)
    with Redrive(ledger) as app:
        worker(app, 5, report=WorkerReport((), (), claims=1, attempts=1, busy_us=1_000_000))
    assert summary() == ("in_line", True, True)
    ok("pause", "--tenant", "acme", "--reason", "deploy")
    assert summary() == ("paused", False, False)


def without_relative_times(text: str) -> str:
    """Without how far away a moment is: that changes while the next command starts."""
    return re.sub(r"in [\d.]+ \w+", "soon", text)


@pytest.mark.promise("overload-is-said")
@pytest.mark.full_except("sqlite")
def test_status_reports_a_destination_blocked_by_429(ledger: str) -> None:
    ok("destination", "add", "orders", "https://example.com/x", "--tenant", "acme")
    waiting_id = enqueue("a", "--tenant", "acme")
    assert "blocked" not in ok("show", "orders", "--tenant", "acme").out
    with Redrive(ledger) as app:
        worker(app, 5)
        destination = app.destinations.get("orders", tenant="acme").destination_id
        gate = Gate(GateKind.DESTINATION, destination)
        until = time.time_ns() // 1000 + MINUTE
        app.ledger.transact_sync(lambda tx, now: limit_scopes.block(tx, now, gate, until, "http_429"))
    first, *facts = ok("status").out.splitlines()
    assert mentions(first, "partly stopped:", "destination orders", "rate limiting", "until", at_start=True), first
    assert mentions(first, "http_429", "redrive why --destination orders"), first
    assert any(re.match("blocked +destination orders .*until ", line) for line in facts), facts
    status = ok("status", "-o", "json").json
    assert [(scope["name"], scope["blocked_why"]) for scope in status["closed"]] == [(destination, "http_429")]
    assert status["closed_total"] == 1
    assert without_relative_times(status["explanation"]) == without_relative_times(first)
    assert ok(*first.rpartition(": redrive ")[2].split()).code == 0, "what it says to do can be done"
    output = ok("show", "orders", "--tenant", "acme").out
    assert re.search(r"^blocked +destination orders .*until ", output, re.M), output
    assert "first in the queue" in ok("show", "--timeline", waiting_id).out.replace("\n", " ")


def test_status_reports_a_pause_even_without_a_worker(ledger: str) -> None:
    enqueue("a", "--tenant", "acme")
    ok("pause", "--tenant", "acme", "--reason", "deploy")
    first, _, rows = ok("status").out.partition("\n")
    assert mentions(first, "no worker", "redrive worker", "redrive up")
    assert mentions(rows, "tenant acme", "paused", "ops@host", "deploy")
    assert "redrive resume --tenant acme --reason over" in rows


@pytest.mark.full_except("sqlite")
def test_why_command_rejects_ambiguous_and_unknown_targets(ledger: str) -> None:
    enqueue("a", "--tenant", "x", "--destination", "x")
    failed = run("why", "x", "-o", "json")
    assert (failed.code, failed.error["param"], "both" in failed.error["message"]) == (2, "target", True)
    assert mentions(failed.error["hint"], "--destination x", "--tenant x")
    assert ok("why", "--destination", "x", "-o", "json").json["kind"] == "destination"
    for target in (("nobody",), ("dlv_00000000000000000000000000",), ("dlv_short",), ("x", "--handler", "work")):
        failed = run("why", *target)
        assert failed.code in (1, 2), target
        assert failed.out == "", target
        assert failed.err.startswith("error: ")


@pytest.mark.full_except("sqlite")
def test_statistics_command_shows_queue_wait_fairness_contention_and_limits(ledger: str) -> None:
    ok("limit", "set", "--tenant", "acme", "--rate", "10/s", "--burst", "2")
    tenants = [TenantTally("acme", 10, 10_000_000, 5_000_000), TenantTally("zeta", 30, 15_000_000, 2_000_000)]
    report = WorkerReport(tenants, [], claims=50, empty=5, lock_wait_us=100_000, attempts=40, busy_us=20_000_000)
    with Redrive(ledger) as app:
        worker(app, 10, report=report)
    statistics = ok("status", "stats", "-o", "json").json
    assert (statistics["jain"], statistics["served"], statistics["dwell_us"]) == (0.8, 40, 625_000)
    assert (statistics["empty_share"], statistics["lock_wait_us"], statistics["attempt_us"]) == (0.1, 2000.0, 500_000)
    assert [row["tenant"] for row in statistics["tenants"]] == ["acme", "zeta"]
    assert (statistics["gates"][0]["rate"], statistics["gates"][0]["tokens"]) == ("10/s", 2)
    lines = ok("status", "stats", "--window", "1m").out.splitlines()
    assert any(re.match(r"Jain's index +0\.800 ", line) for line in lines)
    assert any(re.match(r"claims +50, 10\.0% ", line) for line in lines)
    assert any(re.match(r"acme +1 +10 +\S+ +1 s +5 s", line) for line in lines)
    assert any(re.match(r"tenant acme +10/s +\d+% +0 of 2 +-$", line.rstrip()) for line in lines)
    ok("limit", "set", "--handler", "work", "--rate", "10/s")
    (row,) = [line for line in ok("status", "stats").out.splitlines() if line.startswith("handler work")]
    assert re.match(r"handler work +10/s +- +0 of 1 +-$", row.rstrip()), "only everything and tenants are measured"
    assert run("status", "stats", "--window", "30s").code == 2


@pytest.mark.promise("overload-is-said")
@pytest.mark.full_except("sqlite")
def test_status_and_why_commands_report_an_overload_and_suggest_fixes(ledger: str) -> None:
    ok("limit", "set", "--handler", "work", "--concurrency", "1")
    for number in range(12):
        enqueue(str(number), "--tenant", "acme")
    with Redrive(ledger) as app:
        # Five at once would be enough; one at once, a minute each, is not.
        worker(app, 5, report=WorkerReport((), (), claims=1, attempts=1, busy_us=MINUTE))
    first, *facts = ok("status").out.splitlines()
    overload = "overloaded: 2.4/min arrive for handler work, capacity is 1/min (max concurrency 1, 1 min per attempt)"
    assert first.startswith(f"{overload}; the backlog of 12"), first
    commands = re.findall(r"\(redrive (.+?)\)", first)
    assert commands == ["limit set --handler work --max-waiting 12", "limit set --handler work --concurrency 3"]
    assert "max_age" in first
    assert any(line.startswith("warning") and "for handler work" in line for line in facts), facts
    status: dict[str, Any] = ok("status", "-o", "json").json
    assert [(item["kind"], item["drain_us"]) for item in status["overloads"]] == [("handler", None)]
    explanation = ok("why", "--handler", "work", "-o", "json").json
    assert explanation["also"][-1]["code"] == "overload"
    assert len(explanation["load"]["remedies"]) == 3
    for target in (("--handler", "work"), ("acme",), ()):
        result = ok("why", *target)
        assert result.out.splitlines()[-1].startswith(f"also: {overload}"), "whoever asks about work behind it is told"
        assert "drains in" not in result.err
    for command in commands:
        assert ok(*command.split()).code == 0, "what it says to do can be done"
