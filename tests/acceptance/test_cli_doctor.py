"""The command `redrive doctor`, as somebody with another queue uses it."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from tests.acceptance.cli_rig import call, ok, run
from tests.wording import mentions

ROOT = Path(__file__).resolve().parents[2]
LOG = ROOT / "examples" / "doctor" / "log.csv"


@pytest.mark.promise("doctor-page", "doctor-shows-the-path")
def test_the_page_shows_what_is_printed() -> None:
    page = (ROOT / "docs" / "doctor.md").read_text("utf-8")
    command, printed = re.findall(r"^```console\n\$ redrive (.*?)\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)[0]
    ran = call(*command.split(), cwd=ROOT)
    assert (ran.code, ran.out, ran.err) == (5, printed, "")


@pytest.mark.promise("doctor-finds-loops", "doctor-shows-the-path")
def test_programs_get_every_budget() -> None:
    ran = run("doctor", "--from", "-", "-o", "json", stdin=LOG.read_bytes())
    (suspect,) = ran.json["suspects"]
    assert ran.code == 5
    assert (suspect["event"], suspect["destination"], suspect["attempts"]) == (
        "order-42",
        "https://erp.example/hooks",
        18,
    )
    assert [finding["rule"] for finding in suspect["findings"]] == ["attempts_rise", "several_ids"]
    assert [budget["opened"] for budget in suspect["budgets"]] == ["first", *["new_id"] * 5]
    assert suspect["budgets"][1]["opened_at"] == "2026-12-01T08:15:00.000000Z"
    assert {budget["producer"] for budget in suspect["budgets"]} == {"nightly-sync"}


@pytest.mark.promise("doctor-no-false-alarm")
def test_a_log_without_a_loop_ends_well_and_says_what_it_cannot_show(tmp_path: Path) -> None:
    log = tmp_path / "log.csv"
    log.write_text("when,job\n2026-12-01,\x1b[31ma\n2026-12-02,b\n")
    ran = run("doctor", "--from", str(log), "--column", "time=when", "--column", "id=job")
    assert ran.code == 0
    assert "nothing suspicious" in ran.out
    assert "no attempt numbers" in ran.err


@pytest.mark.promise("doctor-on-the-ledger")
def test_without_a_log_it_is_about_the_ledger(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    ok("init", "-q")
    assert "nothing suspicious" in ok("doctor").out
    ok("enqueue", "work", "1", "--key", "a", "--allow-unknown", "--default-policy")
    ran = run("doctor")
    assert ran.code == 5
    assert "1. handler work: 1 delivery\n   no worker is running\n   -> redrive worker\n" in ran.out


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (["--from", "nowhere.csv"], "nowhere.csv cannot be read"),
        (["--from", str(LOG), "--queue", "kafka"], "one of columns, bullmq"),
        (["--from", str(LOG), "--column", "id"], "must be NAME=THEIRS"),
        (["--from", str(LOG), "--column", "jobs=id"], "jobs is not"),
        (["--queue", "celery"], "require --from"),
    ],
)
def test_a_wrong_use_is_told(arguments: list[str], says: str) -> None:
    ran = run("doctor", *arguments)
    assert ran.code == 2
    assert says in ran.err


@pytest.mark.promise("doctor-reads-what-people-save")
def test_lines_that_are_passed_over_are_told() -> None:
    lines = ['{"id": 1, "time": 1766491200}', '{"id": 2, "time": 1766491260,}', '{"id": 3, "time": 1766491300}']
    ran = run("doctor", "--from", "-", "-o", "json", stdin="\n".join(lines))
    assert ran.json["entries"] == 2
    assert mentions(ran.json["notes"][0], "(1)", "line 2", "not JSON", '{"id": 2, "time": 1766491260,}')
