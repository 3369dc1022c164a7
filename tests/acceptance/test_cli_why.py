"""``why``, ``figures``, and what ``status`` says of a load above the ceiling, on both kinds of ledger."""

from __future__ import annotations

import asyncio
import re
import time
from pathlib import Path
from typing import Any

import pytest
from tests.acceptance.cli_rig import APP, call, environment, ok, run
from tests.wording import mentions

from redrive import Redrive
from redrive.domain.breaker import BreakerRules
from redrive.domain.gates import Gate, GateKind
from redrive.domain.units import MINUTE
from redrive.domain.worker_report import TenantTally, WorkerReport
from redrive.ledger.limits import gates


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


def enqueue(key: str, *more: str, handler: str = "work") -> str:
    known = ("--allow-unknown", "--default-policy")
    found: str = ok("enqueue", handler, "1", "--key", key, *known, *more, "-o", "json").json["delivery"]
    return found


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
def test_why_is_one_sentence_and_the_same_in_fields(ledger: str, tmp_path: Path) -> None:
    delivery = enqueue("a", "--tenant", "acme", "--delay", "45m")
    ran = ok("why", delivery)
    assert mentions(ran.out.splitlines()[0], "no worker", "redrive up")
    assert re.fullmatch(
        r"also: scheduled for \S+ \S+Z \(in 4[45] min\) \(attempt 1 of 24\)",
        ran.out.splitlines()[1],
    )
    shown = ok("why", delivery, "-o", "json").json
    assert (shown["kind"], shown["target"], shown["delivery"]) == ("delivery", delivery, delivery)
    assert (shown["code"], [also["code"] for also in shown["also"]]) == ("no_worker", ["not_due", "age"])
    assert shown["text"] == ran.out.splitlines()[0]
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z", shown["also"][0]["until_at"])
    with Redrive(ledger) as app:
        worker(app, 5)
    told = ok("why", "acme").out.splitlines()[0]
    assert told.startswith(f"nothing is due: the first, {delivery}, is scheduled for ")
    assert told.endswith("; 1 scheduled for tenant acme")


@pytest.mark.full
def test_a_limit_that_was_just_used_up_is_the_answer(ledger: str, tmp_path: Path) -> None:
    ok("limit", "set", "--tenant", "acme", "--rate", "1/h")
    enqueue("a", "--tenant", "acme")
    assert call("worker", "--app", "shop:app", "--burst", "-q", "--slots", "3", cwd=tmp_path).code == 0
    assert slots_of_workers(ledger) == [3], "it says how many it has"
    waits = enqueue("b", "--tenant", "acme")
    with Redrive(ledger) as app:
        worker(app, 5)
    said = r"waiting for tenant acme's rate limit of 1/h, next token in (59 min|1 h)"
    for target in ((waits,), ("acme",), ("--tenant", "acme")):
        told = ok("why", *target)
        assert re.match(said, told.out), (target, told.out)
    for target in (("--handler", "work"), ()):
        told = ok("why", *target)
        assert re.match(f"the oldest, {waits}, is {said}", told.out), (target, told.out)
        assert "drains" not in told.err, "the limit is not one of all that is asked about"
    shown = ok("why", "acme", "-o", "json").json
    assert shown["load"]["rate"] == "1/h"
    assert shown["live"] == [
        {"state": "due", "count": {"count": 1, "more": False}, "first_at": shown["live"][0]["first_at"]}
    ]


@pytest.mark.promise("overload-is-said")
@pytest.mark.full_except("sqlite")
def test_when_it_drains_is_told_only_while_something_can_start(ledger: str) -> None:
    enqueue("a", "--tenant", "acme")

    def told() -> tuple[str, bool, bool]:
        shown = ok("why", "acme", "-o", "json").json
        said = any(line.startswith("load: ") for line in ok("why", "acme").err.splitlines())
        return shown["code"], said, shown["load"]["drain_us"] is not None

    assert told() == ("no_worker", False, False)
    with Redrive(ledger) as app:
        worker(app, 5, report=WorkerReport((), (), claims=1, attempts=1, busy_us=1_000_000))
    assert told() == ("in_line", True, True)
    ok("pause", "--tenant", "acme", "--reason", "deploy")
    assert told() == ("paused", False, False)


def timeless(text: str) -> str:
    """Without how far away a moment is: that changes while the next command starts."""
    return re.sub(r"in [\d.]+ \w+", "soon", text)


@pytest.mark.promise("overload-is-said")
@pytest.mark.full_except("sqlite")
def test_status_tells_what_a_receiver_has_closed(ledger: str) -> None:
    ok("destination", "add", "orders", "https://example.com/x", "--tenant", "acme")
    waits = enqueue("a", "--tenant", "acme")
    assert "blocked" not in ok("destination", "show", "orders", "--tenant", "acme").out
    with Redrive(ledger) as app:
        worker(app, 5)
        destination = app.destinations.get("orders", tenant="acme").destination_id
        gate = Gate(GateKind.DESTINATION, destination)
        until = time.time_ns() // 1000 + MINUTE
        app.ledger.transact_sync(lambda tx, now: gates.block(tx, now, gate, until, "http_429"))
    first, *facts = ok("status").out.splitlines()
    assert mentions(first, "partly stopped:", "destination orders", "rate limiting", "until", at_start=True), first
    assert first.endswith("(http_429) | redrive why --destination orders"), first
    assert any(re.match("blocked +destination orders .*until ", line) for line in facts), facts
    shown = ok("status", "-o", "json").json
    assert [(one["name"], one["blocked_why"]) for one in shown["closed"]] == [(destination, "http_429")]
    assert shown["closed_total"] == 1
    assert timeless(shown["explanation"]) == timeless(first)
    assert ok(*first.partition("| redrive ")[2].split()).code == 0, "what it says to do can be done"
    told = ok("destination", "show", "orders", "--tenant", "acme").out
    assert re.search(r"^blocked +destination orders .*until ", told, re.M), told
    assert "first in the queue" in ok("delivery", "timeline", waits).out.replace("\n", " ")


def test_a_pause_is_told_where_no_worker_is_live_too(ledger: str) -> None:
    enqueue("a", "--tenant", "acme")
    ok("pause", "--tenant", "acme", "--reason", "deploy")
    first = ok("status").out.splitlines()[0]
    assert "due" in first
    assert mentions(first, "no worker", "tenant acme", "paused", "ops@host")
    undo = "redrive resume --tenant acme --reason over"
    assert mentions(first, "deploy", "redrive up", f"{undo}")


@pytest.mark.full_except("sqlite")
def test_what_cannot_be_told_apart_or_found_is_an_error_that_says_what_to_do(ledger: str) -> None:
    enqueue("a", "--tenant", "x", "--destination", "x")
    failed = run("why", "x", "-o", "json")
    assert (failed.code, failed.error["param"], "both" in failed.error["message"]) == (2, "target", True)
    assert mentions(failed.error["hint"], "--destination x", "--tenant x")
    assert ok("why", "--destination", "x", "-o", "json").json["kind"] == "destination"
    for wrong in (("nobody",), ("dlv_00000000000000000000000000",), ("dlv_short",), ("x", "--handler", "work")):
        failed = run("why", *wrong)
        assert failed.code in (1, 2), wrong
        assert failed.out == "", wrong
        assert failed.err.startswith("error: ")


@pytest.mark.full_except("sqlite")
def test_figures_show_dwell_fairness_contention_and_gates(ledger: str) -> None:
    ok("limit", "set", "--tenant", "acme", "--rate", "10/s", "--burst", "2")
    tenants = [TenantTally("acme", 10, 10_000_000, 5_000_000), TenantTally("zeta", 30, 15_000_000, 2_000_000)]
    done = WorkerReport(tenants, [], claims=50, empty=5, lock_wait_us=100_000, attempts=40, busy_us=20_000_000)
    with Redrive(ledger) as app:
        worker(app, 10, report=done)
    shown = ok("figures", "-o", "json").json
    assert (shown["jain"], shown["served"], shown["dwell_us"]) == (0.8, 40, 625_000)
    assert (shown["empty_share"], shown["lock_wait_us"], shown["attempt_us"]) == (0.1, 2000.0, 500_000)
    assert [row["tenant"] for row in shown["tenants"]] == ["acme", "zeta"]
    assert (shown["gates"][0]["rate"], shown["gates"][0]["tokens"]) == ("10/s", 2)
    lines = ok("figures", "--window", "1m").out.splitlines()
    assert any(re.match(r"Jain's index +0\.800 ", line) for line in lines)
    assert any(re.match(r"claims +50, 10\.0% ", line) for line in lines)
    assert any(re.match(r"acme +1 +10 +\S+ +1 s +5 s", line) for line in lines)
    assert any(re.match(r"tenant acme +10/s +\d+% +0 of 2 +-$", line.rstrip()) for line in lines)
    ok("limit", "set", "--handler", "work", "--rate", "10/s")
    (row,) = [line for line in ok("figures").out.splitlines() if line.startswith("handler work")]
    assert re.match(r"handler work +10/s +- +0 of 1 +-$", row.rstrip()), "only everything and tenants are measured"
    assert run("figures", "--window", "30s").code == 2


@pytest.mark.promise("overload-is-said")
@pytest.mark.full_except("sqlite")
def test_status_and_why_tell_a_load_above_the_ceiling_with_its_remedies(ledger: str) -> None:
    ok("limit", "set", "--handler", "work", "--concurrency", "1")
    for number in range(12):
        enqueue(str(number), "--tenant", "acme")
    with Redrive(ledger) as app:
        # Five at once would be enough; one at once, a minute each, is not.
        worker(app, 5, report=WorkerReport((), (), claims=1, attempts=1, busy_us=MINUTE))
    first, *facts = ok("status").out.splitlines()
    told = "overloaded: 2.4/min arrive for handler work, capacity is 1/min (max concurrency 1, 1 min per attempt)"
    assert first.startswith(f"{told}; the backlog of 12"), first
    commands = re.findall(r"\(redrive (.+?)\)", first)
    assert commands == ["limit set --handler work --max-waiting 12", "limit set --handler work --concurrency 3"]
    assert "max_age" in first
    assert any(line.startswith("overloaded") and "for handler work" in line for line in facts), facts
    shown: dict[str, Any] = ok("status", "-o", "json").json
    assert [(item["kind"], item["drain_us"]) for item in shown["overloads"]] == [("handler", None)]
    because = ok("why", "--handler", "work", "-o", "json").json
    assert because["also"][-1]["code"] == "overload"
    assert len(because["load"]["remedies"]) == 3
    for target in (("--handler", "work"), ("acme",), ()):
        said = ok("why", *target)
        assert said.out.splitlines()[-1].startswith(f"also: {told}"), "whoever asks about work behind it is told"
        assert "drains in" not in said.err
    for command in commands:
        assert ok(*command.split()).code == 0, "what it says to do can be done"
