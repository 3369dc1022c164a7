"""`redrive replay`, `plan` and `release`: from dead letters to delivered ones."""

from __future__ import annotations

import asyncio
import re
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.acceptance.cli_rig import call, ok, run, spawn
from tests.acceptance.console_rig import HOUR, INVALID, night
from tests.wording import mentions

from redrive import Permanent, Policy, Redrive, WorkerSettings
from redrive.errors import Forbidden
from redrive.ledger.queries import search
from redrive.ledger.statements import sql
from redrive.recovery.preview import Selection

SHOP = """
from pathlib import Path
from redrive import Permanent, Redrive

app = Redrive()


@app.handler("bill")
def bill(ctx, number):
    if not Path("mended").exists() or number == 11 and Path("eleven").exists():
        raise Permanent
    with open("effects", "a") as file:
        file.write(f"{ctx.delivery_id}\\n")
"""
ACCOUNTING = ("--destination", "accounting", "--since", "3h")


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Twelve deliveries to accounting that are dead."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "shop.py").write_text(SHOP)
    with Redrive() as app:

        @app.handler("bill")
        def bill(ctx: object, number: int) -> None:
            raise Permanent

        app.init()
        for number in range(12):
            app.enqueue("bill", number, key=number, destination="accounting")
        app.run(until_idle=True)
    return tmp_path


@contextmanager
def worker(shop: Path) -> Iterator[subprocess.Popen[str]]:
    (shop / "mended").touch()
    process = spawn("worker", "--app", "shop:app", cwd=shop)
    try:
        yield process
    finally:
        process.send_signal(signal.SIGTERM)
        process.communicate(timeout=30)


def effects(shop: Path) -> list[str]:
    return (shop / "effects").read_text().split()


@pytest.mark.promise("replay-in-one-command")
def test_what_died_is_delivered_once_the_cause_is_mended(shop: Path) -> None:
    shown = ok("replay", *ACCOUNTING)
    assert "12 deliveries would be replayed" in shown.out
    assert "preview only" in shown.err
    assert run("replay", *ACCOUNTING, "--reason", "new secret").code == 3  # nobody is there to be asked
    with worker(shop):
        how = ("--reason", "new secret", "--rate", "100/s", "--yes", "--wait", "30s")
        done = call("replay", *ACCOUNTING, *how, cwd=shop)
    assert mentions(done.out, "12 selected", "12 delivered", "0 failed", "0 skipped", "0 in progress", "0 remaining")
    assert done.code == 0
    assert len(set(effects(shop))) == len(effects(shop)) == 12
    assert "nothing would be replayed" in ok("replay", *ACCOUNTING).out
    assert ok("verify", "-o", "json").json["ok"] is True
    with Redrive() as app:
        rows = app.ledger.read_sync(lambda tx: tx.rows("SELECT action FROM audit ORDER BY audit"))
    assert [action for (action,) in rows] == ["redrive.plan", "redrive.start", "redrive.done"]


def test_a_replay_warns_if_no_worker_is_running(shop: Path) -> None:
    ran = run("replay", *ACCOUNTING, "--reason", "fixed", "--yes", "--wait", "0s")
    assert ran.code == 8
    assert re.search(r"^warning: .*redrive worker$", ran.err, re.MULTILINE)


@pytest.mark.full
def test_it_does_not_succeed_while_some_were_left_out(shop: Path) -> None:
    (one, *_) = (letter["delivery"] for letter in ok("dead", "list", "-o", "json").json["items"])
    ok("plan", "create", one, "--reason", "this one later")
    with worker(shop):
        how = ("--reason", "new secret", "--rate", "100/s", "--yes", "--wait", "30s")
        done = call("replay", *ACCOUNTING, *how, cwd=shop)
    assert "11 selected = 11 delivered" in done.out
    assert done.code == 5


def test_one_delivery_by_its_id_and_what_cannot_be_chosen(shop: Path) -> None:
    letters = ok("dead", "list", "-o", "json").json["items"]
    two = [letter["delivery"] for letter in letters[3:5]]
    assert [letter["delivery"] for letter in ok("dead", "list", *two, "-o", "json").json["items"]] == two
    assert ok("dead", "count", *two, "-o", "json").json["total"] == 2
    released = run("replay", letters[0]["delivery"], "--reason", "looked at", "--yes", "--wait", "0s", "-o", "json")
    assert (released.code, released.json["selected"], released.json["under_way"]) == (8, 1, 1)
    refused = run("replay", letters[0]["delivery"], "--reason", "looked at")
    assert refused.code == 5
    assert mentions(refused.err, "excluded: 1", "waiting")
    assert "(did you mean accounting?)" in ok("dead", "list", "--destination", "acounting").err
    assert "(did you mean bill?)" in ok("dead", "count", "--handler", "bil").err
    assert "did you mean accounting?" in run("replay", "--destination", "acounting", "--reason", "new secret").err
    for wrong in ([], [letters[1]["delivery"], "--destination", "accounting"]):
        assert "IDs or filters" in run("replay", *wrong).err


@pytest.mark.promise("redrive-second-person")
def test_one_plans_another_approves_and_a_third_sees_why_it_halted_itself(shop: Path) -> None:
    assert run("plan", "rules", "--approve-over", "10").code == 2  # why?
    assert "more than 10 deliveries" in ok("plan", "rules", "--approve-over", "10", "--reason", "two people").out
    assert "approve_over 1,000 → 10" in ok("audit", "list").out
    (shop / "eleven").touch()
    looked_at = ok("plan", "create", *ACCOUNTING).out
    planned = ok(
        "plan", "create", *ACCOUNTING, "--reason", "new secret", "--canary", "12", "--actor", "ada", "-o", "json"
    )
    redrive = planned.json["id"]
    sample = planned.json["shown"]["sample"]
    for table in (looked_at, ok("plan", "show", redrive).out):
        assert [line[:30] for line in table.splitlines() if " safe: " in line] == sample
    assert re.search(r"dead-lettered +2\S+ \S+Z to 2\S+ \S+Z", table)
    assert ok("plan", "items", redrive).out.count(" safe ") == 12
    assert "awaits approval" in ok("plan", "list").out
    assert "approval" in run("release", "start", redrive).err
    assert run("plan", "approve", redrive, "--reason", "x", "--actor", "ada", "-o", "json").error["code"] == "forbidden"
    assert planned.json["digest"] in ok("plan", "show", redrive).out
    assert "nothing has changed" in ok("plan", "diff", redrive).out
    ok("plan", "approve", redrive, "--reason", "agreed", "--actor", "ben", "--digest", planned.json["digest"][:12])
    ok("release", "start", redrive, "--actor", "ada")
    with worker(shop):
        watched = call("release", "watch", redrive, "--wait", "30s", cwd=shop)
    assert mentions(watched.out, "12 selected", "11 delivered", "1 failed", "0 skipped", "0 in progress", "0 remaining")
    assert watched.code == run("release", "report", redrive).code == 5
    (letter,) = ok("dead", "list", "-o", "json").json["items"]
    assert letter["generation"] == 1
    first = ok("plan", "items", redrive, "--limit", "7", "-o", "json").json
    rest = ok("plan", "items", redrive, "--after", str(first["next"]), "-o", "json").json
    (failed,) = [item for item in first["items"] + rest["items"] if item["state"] != "delivered"]
    assert (failed["delivery"], failed["state"], failed["why"]) == (letter["delivery"], "failed", "rejected")
    assert "failed" in ok("plan", "items", redrive).out


@pytest.mark.full
def test_a_release_is_halted_slowed_and_ended(shop: Path) -> None:
    redrive = ok("plan", "create", *ACCOUNTING, "--reason", "new secret", "--canary", "0", "-o", "json").json["id"]
    ok("release", "start", redrive)
    with Redrive() as app:
        app.releases.step(redrive)
    (one, *_) = (item["delivery"] for item in ok("plan", "items", redrive, "-o", "json").json["items"])
    assert redrive in ok("release", "halt", "--all", "--reason", "wrong one").err
    told = ok("delivery", "timeline", one, "-o", "json").json["explanation"]
    assert mentions(told, f"{redrive}", "halted", "wrong one", f"redrive why {one}")
    assert "resume the replay" in ok("why", one).out
    assert "halted by" in run("release", "report", redrive).err
    assert "is faster than" in run("release", "resume", redrive, "--reason", "right after all", "--rate", "1000/s").err
    ok("release", "resume", redrive, "--reason", "right after all", "--rate", "1/s")
    ok("release", "set-rate", redrive, "2/s", "--reason", "it copes")
    ok("release", "end", redrive, "--reason", "enough")
    report = run("release", "report", redrive)
    assert (report.code, "still dead-lettered" in report.err) == (5, True)
    assert ok("replay", *ACCOUNTING, "-o", "json").json["selected"] == 12


@pytest.mark.promise("redrive-halt-resume")
@pytest.mark.full
def test_nothing_begins_any_more_within_a_second_of_a_halt(shop: Path) -> None:
    """While a worker releases two a second; it takes the time in which three more would have begun."""
    plan = ("plan", "create", *ACCOUNTING, "--reason", "new secret", "--canary", "0", "--rate", "2/s", "-o", "json")
    redrive = ok(*plan).json["id"]
    with worker(shop):
        ok("release", "start", redrive)
        while not (shop / "effects").exists():
            time.sleep(0.02)
        ok("release", "halt", "--all", "--reason", "wrong secret")
        time.sleep(1.5)
    with Redrive() as app:
        halted_at = app.plans.show(redrive).decided_at
        (begun,) = app.ledger.read_sync(
            lambda tx: tx.rows("SELECT max(started_at), count(*) FROM attempt WHERE generation = 1")
        )
    assert halted_at is not None
    assert begun[0] <= halted_at + 1_000_000
    assert begun[1] == len(effects(shop)) < 12
    report = run("release", "report", redrive, "-o", "json").json
    assert (report["state"], report["under_way"], report["to_go"]) == ("halted", 0, 12 - begun[1])


@pytest.mark.promise("dead-discard")
@pytest.mark.full
def test_what_is_not_to_come_back_is_closed_with_a_reason(shop: Path) -> None:
    first, second, *_ = (letter["delivery"] for letter in ok("dead", "list", "-o", "json").json["items"])
    assert "--reason" in run("dead", "discard", first).err
    assert "redrive dead discard dlv_..." in run("dead", "discard", "--reason", "test data").err
    assert run("dead", "discard", first, "--reason", "test data").code == 3  # nobody is there to be asked
    assert "discarded 1 dead letter" in ok("dead", "discard", first, "--reason", "test data", "--yes").err
    with Redrive() as app:
        (seq,) = app.ledger.read_sync(lambda tx: search.seqs(tx, [second]))
        late = (seq, app.ledger.estimate(), "evidence_delivered", 0, 1, "ok", None, None)
        app.ledger.transact_sync(lambda tx, now: tx.run(sql("transition_insert"), late))
    told = " ".join(ok("replay", *ACCOUNTING).err.split())
    assert f"close them: redrive dead discard {second} --resolved applied --reason" in told
    confirmed = ("--resolved", "applied", "--reason", "they have all of them", "--yes")
    assert "11 dead letters as already applied" in ok("dead", "discard", *ACCOUNTING, *confirmed).err
    assert ok("dead", "count", "-o", "json").json["total"] == 0
    assert "without another attempt: test data" in ok("delivery", "timeline", first).out
    assert mentions(ok("delivery", "timeline", second).out, "took effect", "they have all of them")
    assert "nothing would be replayed" in ok("replay", *ACCOUNTING).out
    assert run("replay", first, "--reason", "after all").code == 5


@pytest.mark.promise("redrive-by-people")
@pytest.mark.full
def test_a_script_sends_nothing_again_that_nobody_has_mended(shop: Path) -> None:
    again = (
        "replay",
        *ACCOUNTING,
        "--reason",
        "perhaps now",
        "--rate",
        "1000/s",
        "--canary",
        "0",
        "--yes",
        "--wait",
        "0s",
    )
    run(*again)
    with Redrive(worker=WorkerSettings(app_version="1")) as app:

        @app.handler("bill")
        def bill(ctx: object, number: int) -> None:
            raise Permanent

        app.run(until_idle=True)
        while (view := app.plans.list()[0]).failed < 12:
            app.releases.step(view.id)
            app.run(until_idle=True)
        restarted = ("w2", "host", 1, "0.4.0", '[["bill",1]]', app.ledger.estimate() + 1, 1, None)
        app.ledger.transact_sync(lambda tx, now: tx.rows(sql("worker_insert"), restarted))
    refused = run(*again)
    assert refused.code != 0
    said = " ".join(refused.err.split())
    assert re.search("12 of .*failed again.* accounting.* changed", said)
    plan = ok("plan", "create", *ACCOUNTING, "--reason", "perhaps now", "-o", "json").json["id"]
    assert "failed again" in " ".join(run("release", "start", plan).err.split())
    with Redrive() as app:
        app.ledger.transact_sync(lambda tx, now: tx.run("UPDATE worker SET app_version = '2' WHERE name = 'w2'"))
    ok("release", "start", plan)


@pytest.mark.promise("redrive-second-person")
def test_a_report_says_resume_only_while_the_approval_is_good(shop: Path) -> None:
    with night(shop / "night.db", approve_over=0) as here:
        here.destination("portal")
        here.publish()
        here.work(INVALID)
        plan = here.app.plans.create(Selection(), reason="mended", actor="ada").id
        here.app.plans.approve(plan, reason="fine", actor="boss")
        here.app.releases.start(plan)
        here.app.releases.halt(plan, reason="wrong secret")
        there = {"REDRIVE_LEDGER": here.desk.url, "REDRIVE_ENVIRONMENT": "test"}
        watch = ("release", "watch", plan, "--wait", "0s")
        assert f"redrive release resume {plan}" in run(*watch, env=there).err
        here.desk.pass_time(2 * HOUR)
        here.publish()
        told = run(*watch, env=there).err
        assert ("release resume" in told, f"redrive release end {plan}" in told) == (False, True)


@pytest.mark.promise("redrive-by-people")
def test_what_a_schedule_runs_may_plan_and_releases_nothing(shop: Path) -> None:
    with Redrive() as app:

        def unattended() -> None:
            plan = app.plans.create(Selection(), reason="every night")
            for release in (
                lambda: app.releases.start(plan.id),
                lambda: app.releases.resume(plan.id, reason="every night"),
                lambda: app.plans.create(Selection(), reason="every night", start=True),
            ):
                with pytest.raises(Forbidden, match=r"handler nightly\w* cannot"):
                    release()
            app.plans.reject(plan.id, reason="seen", actor="cron")

        @app.handler("bill")
        def bill(ctx: object, number: int) -> None:
            """As in shop.py; it is known here, so that its work may be planned."""

        @app.handler("nightly", policy=Policy(max_attempts=1))
        def nightly(ctx: object, payload: object) -> None:
            unattended()

        @app.handler("nightly_async", policy=Policy(max_attempts=1))
        async def nightly_async(ctx: object, payload: object) -> None:
            await asyncio.to_thread(unattended)

        for handler in ("nightly", "nightly_async"):
            app.enqueue(handler, key=1)
            app.run(until_idle=True)
        assert [plan.state for plan in app.plans.list()] == ["rejected", "rejected"]
        assert app.plans.create(Selection(), reason="a person says so", start=True).state == "releasing"
