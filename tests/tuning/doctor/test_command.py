"""The command `redrive doctor`, as somebody with another queue uses it."""

import re
from pathlib import Path

import pytest
from tests.support.cli_rig import call, ok, run
from tests.support.wording import mentions

ROOT = Path(__file__).resolve().parents[3]
LOG = ROOT / "examples" / "doctor" / "log.csv"


@pytest.mark.slow
@pytest.mark.promise("doctor-page", "doctor-shows-the-path")
def test_documented_output_matches_the_command() -> None:
    page = (ROOT / "docs" / "reference/incidents.md").read_text("utf-8")
    command, printed = re.findall(r"(?ms)^```console\n\$ redrive (doctor .*?)\n(.*?)^```$", page)[0]
    result = call(*command.split(), cwd=ROOT)
    assert (result.code, result.err) == (5, "")
    assert result.out.startswith(printed.removesuffix("...\n"))


@pytest.mark.promise("doctor-finds-loops", "doctor-shows-the-path")
def test_json_output_lists_every_retry_budget() -> None:
    result = run("doctor", "--from", "-", "-o", "json", stdin=LOG.read_bytes())
    (suspect,) = result.json["suspects"]
    assert result.code == 5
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
def test_doctor_exits_0_and_notes_missing_columns_for_a_job_log_without_a_retry_loop(tmp_path: Path) -> None:
    log = tmp_path / "log.csv"
    log.write_text("when,job\n2026-12-01,\x1b[31ma\n2026-12-02,b\n")
    result = run("doctor", "--from", str(log), "--column", "time=when", "--column", "id=job")
    assert result.code == 0
    assert "nothing suspicious" in result.out
    assert "no attempt numbers" in result.err


@pytest.mark.slow
@pytest.mark.promise("doctor-on-the-ledger")
def test_doctor_command_diagnoses_the_ledger_when_no_log_file_is_given(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    ok("init", "-q")
    assert "nothing suspicious" in ok("doctor").out
    ok("enqueue", "work", "1", "--key", "a", "--allow-unknown", "--default-policy")
    result = run("doctor")
    assert result.code == 5
    assert "1. handler work: 1 delivery\n   no worker is running\n   -> redrive worker\n" in result.out


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["--from", "nowhere.csv"], "nowhere.csv cannot be read"),
        (["--from", str(LOG), "--queue", "kafka"], "one of columns, bullmq"),
        (["--from", str(LOG), "--column", "id"], "must be NAME=THEIRS"),
        (["--from", str(LOG), "--column", "jobs=id"], "jobs is not"),
        (["--queue", "celery"], "require --from"),
    ],
)
def test_usage_errors_are_reported(arguments: list[str], expected: str) -> None:
    result = run("doctor", *arguments)
    assert result.code == 2
    assert expected in result.err


@pytest.mark.promise("doctor-reads-what-people-save")
def test_doctor_command_reports_log_lines_that_it_cannot_parse() -> None:
    lines = ['{"id": 1, "time": 1766491200}', '{"id": 2, "time": 1766491260,}', '{"id": 3, "time": 1766491300}']
    result = run("doctor", "--from", "-", "-o", "json", stdin="\n".join(lines))
    assert result.json["entries"] == 2
    assert mentions(result.json["notes"][0], "(1)", "line 2", "not JSON", '{"id": 2, "time": 1766491260,}')
