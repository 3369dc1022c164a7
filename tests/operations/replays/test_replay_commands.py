"""`redrive replay`, `plan` and `release`: from dead letters to delivered ones."""

import asyncio
import re
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.support.cli_rig import call, ok, run, spawn
from tests.support.console_rig import HOUR, INVALID, console_rig
from tests.support.waiting import DEADLINE_S, until
from tests.support.wording import mentions

from redrive import Permanent, Policy, Redrive, WorkerSettings
from redrive.errors import Forbidden
from redrive.ledger.queries import search
from redrive.ledger.statements import sql
from redrive.operations.replays.preview import Selection

pytestmark = pytest.mark.slow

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
        process.communicate(timeout=DEADLINE_S)


def effects(shop: Path) -> list[str]:
    return (shop / "effects").read_text().split()


@pytest.mark.promise("replay-in-one-command")
def test_replay_delivers_dead_letters_once_the_cause_is_fixed(shop: Path) -> None:
    preview = ok("replay", *ACCOUNTING)
    assert "12 deliveries would be replayed" in preview.out
    assert "preview only" in preview.err
    assert run("replay", *ACCOUNTING, "--reason", "new secret").code == 3  # nobody is there to be asked
    with worker(shop):
        flags = ("--reason", "new secret", "--rate", "100/s", "--yes", "--wait", "30s")
        result = call("replay", *ACCOUNTING, *flags, cwd=shop)
    assert mentions(result.out, "12 selected", "12 delivered", "0 failed", "0 skipped", "0 in progress", "0 remaining")
    assert result.code == 0
    assert len(set(effects(shop))) == len(effects(shop)) == 12
    assert "nothing would be replayed" in ok("replay", *ACCOUNTING).out
    assert ok("ledger", "verify", "-o", "json").json["ok"] is True
    with Redrive() as app:
        rows = app.ledger.read_sync(lambda tx: tx.rows("SELECT action FROM audit ORDER BY audit"))
    assert [action for (action,) in rows] == ["redrive.plan", "redrive.start", "redrive.done"]


def test_a_replay_warns_if_no_worker_is_running(shop: Path) -> None:
    result = run("replay", *ACCOUNTING, "--reason", "fixed", "--yes", "--wait", "0s")
    assert result.code == 8
    assert re.search(r"^warning: .*redrive worker", result.err, re.MULTILINE)


@pytest.mark.full
def test_replay_exits_5_when_some_dead_letters_are_excluded(shop: Path) -> None:
    (delivery_id, *_) = (dead_letter["delivery"] for dead_letter in ok("dead", "list", "-o", "json").json["items"])
    ok("replay", "plan", delivery_id, "--reason", "this one later")
    with worker(shop):
        flags = ("--reason", "new secret", "--rate", "100/s", "--yes", "--wait", "30s")
        result = call("replay", *ACCOUNTING, *flags, cwd=shop)
    assert "11 selected = 11 delivered" in result.out
    assert result.code == 5


def test_replay_accepts_delivery_ids_and_rejects_invalid_selections(shop: Path) -> None:
    dead_letters = ok("dead", "list", "-o", "json").json["items"]
    two_ids = [dead_letter["delivery"] for dead_letter in dead_letters[3:5]]
    assert [
        dead_letter["delivery"] for dead_letter in ok("dead", "list", *two_ids, "-o", "json").json["items"]
    ] == two_ids
    assert ok("dead", "count", *two_ids, "-o", "json").json["total"] == 2
    released = run(
        "replay", dead_letters[0]["delivery"], "--reason", "looked at", "--yes", "--wait", "0s", "-o", "json"
    )
    assert (released.code, released.json["selected"], released.json["under_way"]) == (8, 1, 1)
    refused = run("replay", dead_letters[0]["delivery"], "--reason", "looked at")
    assert refused.code == 5
    assert mentions(refused.err, "excluded: 1", "waiting")
    assert "(did you mean accounting?)" in ok("dead", "list", "--destination", "acounting").err
    assert "(did you mean bill?)" in ok("dead", "count", "--handler", "bil").err
    assert "did you mean accounting?" in run("replay", "--destination", "acounting", "--reason", "new secret").err
    for arguments in ([], [dead_letters[1]["delivery"], "--destination", "accounting"]):
        assert "IDs or filters" in run("replay", *arguments).err


@pytest.mark.promise("redrive-second-person")
def test_replay_plan_is_approved_by_a_second_user_and_reports_failed_deliveries(shop: Path) -> None:
    assert run("replay", "rules", "--approve-over", "10").code == 2  # why?
    assert "more than 10 deliveries" in ok("replay", "rules", "--approve-over", "10", "--reason", "two people").out
    assert "approve_over 1,000 → 10" in ok("ledger", "audit", "list").out
    (shop / "eleven").touch()
    preview = ok("replay", "plan", *ACCOUNTING).out
    planned = ok(
        "replay", "plan", *ACCOUNTING, "--reason", "new secret", "--canary", "12", "--actor", "ada", "-o", "json"
    )
    redrive = planned.json["id"]
    sample = planned.json["shown"]["sample"]
    for table in (preview, ok("show", redrive).out):
        assert [line[:30] for line in table.splitlines() if " safe: " in line] == sample
    assert re.search(r"dead-lettered +2\S+ \S+Z to 2\S+ \S+Z", table)
    assert ok("replay", "items", redrive).out.count(" safe ") == 12
    assert "awaits approval" in ok("replay", "list").out
    assert "approval" in run("replay", "start", redrive).err
    assert (
        run("replay", "approve", redrive, "--reason", "x", "--actor", "ada", "-o", "json").error["code"] == "forbidden"
    )
    assert planned.json["digest"] in ok("show", redrive).out
    assert "nothing has changed" in ok("replay", "diff", redrive).out
    ok("replay", "approve", redrive, "--reason", "agreed", "--actor", "ben", "--digest", planned.json["digest"][:12])
    ok("replay", "start", redrive, "--actor", "ada")
    with worker(shop):
        watched = call("replay", "watch", redrive, "--wait", "30s", cwd=shop)
    assert mentions(watched.out, "12 selected", "11 delivered", "1 failed", "0 skipped", "0 in progress", "0 remaining")
    assert watched.code == run("replay", "report", redrive).code == 5
    (dead_letter,) = ok("dead", "list", "-o", "json").json["items"]
    assert dead_letter["generation"] == 1
    first_page = ok("replay", "items", redrive, "--limit", "7", "-o", "json").json
    second_page = ok("replay", "items", redrive, "--after", str(first_page["next"]), "-o", "json").json
    (failed,) = [item for item in first_page["items"] + second_page["items"] if item["state"] != "delivered"]
    assert (failed["delivery"], failed["state"], failed["why"]) == (dead_letter["delivery"], "failed", "rejected")
    assert "failed" in ok("replay", "items", redrive).out


@pytest.mark.full
def test_running_replay_can_be_halted_slowed_and_ended(shop: Path) -> None:
    redrive = ok("replay", "plan", *ACCOUNTING, "--reason", "new secret", "--canary", "0", "-o", "json").json["id"]
    ok("replay", "start", redrive)
    with Redrive() as app:
        app.releases._step(redrive)
    (delivery_id, *_) = (item["delivery"] for item in ok("replay", "items", redrive, "-o", "json").json["items"])
    assert redrive in ok("replay", "halt", "--all", "--reason", "wrong one").err
    explanation = ok("show", "--timeline", delivery_id, "-o", "json").json["explanation"]
    assert mentions(explanation, f"{redrive}", "halted", "wrong one", f"redrive why {delivery_id}")
    assert "resume the replay" in ok("why", delivery_id).out
    assert "halted by" in run("replay", "report", redrive).err
    assert "is faster than" in run("replay", "resume", redrive, "--reason", "right after all", "--rate", "1000/s").err
    ok("replay", "resume", redrive, "--reason", "right after all", "--rate", "1/s")
    ok("replay", "set-rate", redrive, "2/s", "--reason", "it copes")
    ok("replay", "end", redrive, "--reason", "enough")
    report = run("replay", "report", redrive)
    assert (report.code, "still dead-lettered" in report.err) == (5, True)
    assert ok("replay", *ACCOUNTING, "-o", "json").json["selected"] == 12


@pytest.mark.promise("redrive-halt-resume")
@pytest.mark.full
def test_no_attempt_starts_more_than_a_second_after_a_halt(shop: Path) -> None:
    """While a worker releases two a second; it takes the time in which three more would have begun."""
    plan = ("replay", "plan", *ACCOUNTING, "--reason", "new secret", "--canary", "0", "--rate", "2/s", "-o", "json")
    redrive = ok(*plan).json["id"]
    with worker(shop):
        ok("replay", "start", redrive)
        until((shop / "effects").exists)
        ok("replay", "halt", "--all", "--reason", "wrong secret")
        time.sleep(1.5)
    with Redrive() as app:
        halted_at = app.plans.show(redrive).decided_at
        (stats,) = app.ledger.read_sync(
            lambda tx: tx.rows("SELECT max(started_at), count(*) FROM attempt WHERE generation = 1")
        )
    assert halted_at is not None
    assert stats[0] <= halted_at + 1_000_000
    assert stats[1] == len(effects(shop)) < 12
    report = run("replay", "report", redrive, "-o", "json").json
    assert (report["state"], report["under_way"], report["to_go"]) == ("halted", 0, 12 - stats[1])


@pytest.mark.promise("dead-discard")
@pytest.mark.full
def test_dead_letters_are_discarded_with_a_reason(shop: Path) -> None:
    first, second, *_ = (dead_letter["delivery"] for dead_letter in ok("dead", "list", "-o", "json").json["items"])
    assert "--reason" in run("cancel", "--dead", first).err
    assert "a dead letter's delivery ID, or set --destination" in run("cancel", "--dead", "--reason", "test data").err
    assert run("cancel", "--dead", first, "--reason", "test data").code == 3  # nobody is there to be asked
    assert "discarded 1 dead letter" in ok("cancel", "--dead", first, "--reason", "test data", "--yes").err
    with Redrive() as app:
        (seq,) = app.ledger.read_sync(lambda tx: search.resolve_seqs(tx, [second]))
        late = (seq, app.ledger.estimate(), "evidence_delivered", 0, 1, "ok", None, None, None)
        app.ledger.transact_sync(lambda tx, now: tx.run(sql("transition_insert"), late))
    stderr = " ".join(ok("replay", *ACCOUNTING).err.split())
    assert f"close them: redrive cancel {second} --resolved applied --reason" in stderr
    confirmed = ("--resolved", "applied", "--reason", "they have all of them", "--yes")
    assert "11 dead letters as already applied" in ok("cancel", "--dead", *ACCOUNTING, *confirmed).err
    assert ok("dead", "count", "-o", "json").json["total"] == 0
    assert "without another attempt: test data" in ok("show", "--timeline", first).out
    assert mentions(ok("show", "--timeline", second).out, "took effect", "they have all of them")
    assert "nothing would be replayed" in ok("replay", *ACCOUNTING).out
    assert run("replay", first, "--reason", "after all").code == 5


@pytest.mark.promise("redrive-by-people")
@pytest.mark.full
def test_non_interactive_replay_of_jobs_that_failed_a_previous_replay_requires_a_new_app_version(shop: Path) -> None:
    replay_args = (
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
    run(*replay_args)
    with Redrive(worker=WorkerSettings(app_version="1")) as app:

        @app.handler("bill")
        def bill(ctx: object, number: int) -> None:
            raise Permanent

        app.run(until_idle=True)
        while (view := app.plans.list()[0]).failed < 12:
            app.releases._step(view.id)
            app.run(until_idle=True)
        restarted = ("w2", "host", 1, "0.4.0", '[["bill",1]]', app.ledger.estimate() + 1, 1, None)
        app.ledger.transact_sync(lambda tx, now: tx.rows(sql("worker_insert"), restarted))
    refused = run(*replay_args)
    assert refused.code != 0
    stderr = " ".join(refused.err.split())
    assert re.search("12 of .*failed again.* accounting.* changed", stderr)
    plan = ok("replay", "plan", *ACCOUNTING, "--reason", "perhaps now", "-o", "json").json["id"]
    assert "failed again" in " ".join(run("replay", "start", plan).err.split())
    with Redrive() as app:
        app.ledger.transact_sync(lambda tx, now: tx.run("UPDATE worker SET app_version = '2' WHERE name = 'w2'"))
    ok("replay", "start", plan)


@pytest.mark.promise("redrive-second-person")
def test_replay_report_suggests_resuming_only_while_the_approval_is_valid(shop: Path) -> None:
    with console_rig(shop / "night.db", approve_over=0) as rig:
        rig.destination("portal")
        rig.publish()
        rig.work(INVALID)
        plan = rig.app.plans.create(Selection(), reason="mended", actor="ada").id
        rig.app.plans.approve(plan, reason="fine", actor="boss")
        rig.app.releases.start(plan)
        rig.app.releases.halt(plan, reason="wrong secret")
        env = {"REDRIVE_LEDGER": rig.desk.url, "REDRIVE_ENVIRONMENT": "test"}
        watch = ("replay", "watch", plan, "--wait", "0s")
        assert f"redrive resume {plan}" in run(*watch, env=env).err
        rig.desk.pass_time(2 * HOUR)
        rig.publish()
        stderr = run(*watch, env=env).err
        assert ("redrive resume" in stderr, f"redrive cancel {plan}" in stderr) == (False, True)


@pytest.mark.promise("redrive-by-people")
def test_code_in_a_job_handler_can_create_a_dead_letter_replay_plan_but_cannot_start_it(shop: Path) -> None:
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
