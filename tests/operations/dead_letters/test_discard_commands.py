"""JSON output, dry runs and ID files of ``cancel --dead``, ``dead approve-discard`` and ``correct``."""

from pathlib import Path

import pytest
from tests.support.bulk_rig import CONFIRM, address, cli, testbed
from tests.support.cli_rig import ok, run
from tests.support.console_rig import INVALID, UNSURE, ConsoleRig

from redrive.domain.actor import Role
from redrive.ledger.times import format_iso

__all__ = ["address", "cli", "testbed"]
pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("cli")]


def test_discard_reads_a_csv_file_and_prints_json(testbed: ConsoleRig) -> None:
    dead = testbed.publish(3)
    testbed.work(INVALID)
    Path("ids.csv").write_text(f'"tenant","delivery"\n"acme","{dead[0]}"\n"acme","{dead[1][:-1]}"\n')
    assert "ids.csv, line 3" in run("cancel", "--dead", "@ids.csv", *CONFIRM, "-o", "json").error["message"]
    Path("ids.csv").write_text(f'"tenant","delivery"\n"acme","{dead[0]}"\n"acme","{dead[1]}"\n')
    result = ok("cancel", "--dead", "@ids.csv", *CONFIRM, "-o", "json")
    assert (result.json["closed"], result.json["dry_run"], result.err) == (2, False, "")
    assert [letter.delivery for letter in testbed.app.operations.dead_letters().items] == dead[2:]
    assert ok("cancel", "--dead", "--status", "418", *CONFIRM, "-o", "json").json["closed"] == 0


def test_cancel_since_does_not_discard_dead_letters_that_were_accepted_earlier(testbed: ConsoleRig) -> None:
    older = testbed.publish(1)
    testbed.desk.pass_time(10_000_000)
    since = format_iso(testbed.desk.now)
    testbed.publish(2)
    testbed.work(INVALID)
    error = run("cancel", "--dead", "--since", since, *CONFIRM, "-o", "json").error
    assert (error["param"], "--accepted-since" in error["hint"]) == ("since", True)
    assert ok("cancel", "--dead", "--accepted-since", since, *CONFIRM, "-o", "json").json["closed"] == 2
    assert [letter.delivery for letter in testbed.app.operations.dead_letters().items] == older


def test_dry_runs_need_no_reason_and_change_nothing(testbed: ConsoleRig) -> None:
    dead = testbed.publish(2)
    testbed.work(INVALID)

    def snapshot() -> list[object]:
        tables = ("dead_letter", "transition", "delivery", "audit")
        return [testbed.desk.ask(f"SELECT * FROM @{table}") for table in tables]

    before, documents = snapshot(), []
    for command in (("dead", "approve-discard", *dead), ("correct", dead[0], "{}")):
        assert "would" in ok(*command, "--dry-run", "--reason", "checked").out
        documents.append(ok(*command, "--dry-run", "-o", "json").json)
        assert run(*command, "-o", "json").error["param"] == "reason"
    assert "would" in ok("cancel", "--dead", *dead, "--dry-run", "--reason", "checked").out
    approval, correction = documents
    assert (approval["count"], approval["approver"]) == (2, None)
    assert correction == {"delivery": None, "corrects": dead[0], "dry_run": True}
    assert snapshot() == before


@pytest.mark.promise("cli-dry-run")
@pytest.mark.parametrize("remote", [True, False], ids=["api", "database"])
def test_dry_run_of_a_discard_is_refused_until_another_user_approves(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch, remote: bool
) -> None:
    dead = testbed.publish(3)
    testbed.work(INVALID)
    operator = {"REDRIVE_TOKEN": testbed.token("eve", Role.OPERATOR)}
    for extra in (["--dry-run"], CONFIRM):
        assert run("dead", "approve-discard", *dead, *extra, env=operator).code == 4
    if not remote:
        monkeypatch.setenv("REDRIVE_LEDGER", testbed.desk.url)
        monkeypatch.setenv("REDRIVE_ENVIRONMENT", "test")
    monkeypatch.setenv("REDRIVE_ACTOR", "ann")
    discard = ("cancel", "--dead", *dead, "-o", "json", "--reason", "checked")
    ok("dead", "approve-discard", *dead, "--dry-run", env={"REDRIVE_ACTOR": "bob"})
    for is_self_approved in (False, True):
        if is_self_approved:
            ok("dead", "approve-discard", *dead, *CONFIRM)
        dry, real = (run(*discard, *extra) for extra in (["--dry-run"], CONFIRM))
        assert (dry.code, dry.error["param"], dry) == (6, "approval", real)
    ok("dead", "approve-discard", *dead, *CONFIRM, env={"REDRIVE_ACTOR": "bob", "REDRIVE_TOKEN": testbed.token("bob")})
    assert ok(*discard, "--dry-run").json["dry_run"]
    assert ok(*discard, *CONFIRM).json["closed"] == 3


def test_dry_run_of_a_correction_is_refused_like_the_correction(testbed: ConsoleRig) -> None:
    (delivery,) = testbed.publish()

    def exit_codes() -> set[int]:
        return {run("correct", delivery, "{}", *extra).code for extra in (["--dry-run"], ["--reason", "typo"])}

    assert exit_codes() == {1}
    testbed.desk.kill([UNSURE] * 3)
    assert exit_codes() == {6}
    ok("correct", delivery, "{}", "--dry-run", "--allow-in-doubt")
