"""`redrive ledger audit`: what an operator and a cron job see of it."""

import csv
import os
import sqlite3
from pathlib import Path

import pytest
from tests.support.cli_rig import ok, run
from tests.support.wording import mentions

from redrive.domain.policy import WEBHOOKS

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    for name in list(os.environ):
        if name.startswith("REDRIVE_"):
            monkeypatch.delenv(name)
    monkeypatch.setenv("REDRIVE_ACTOR", "ann@example.com")
    ok("init")
    ok("destination", "add", "books", "https://example.com/hook", "--reason", "new customer")
    ok("destination", "change", "books", "--max-attempts", "99", "--reason", "=they asked")
    ok("destination", "disable", "books", "--reason", "maintenance", "--yes")
    return tmp_path


def tamper(statement: str) -> None:
    connection = sqlite3.connect("redrive.db")
    connection.executescript(f"DROP TRIGGER audit_no_update; DROP TRIGGER audit_no_delete; {statement}")
    connection.close()


@pytest.mark.promise("audit-searched", "cli-commands")
def test_audit_list_describes_each_change() -> None:
    lines = ok("ledger", "audit", "list", "--target", "books").out.splitlines()
    assert [line.split()[0] for line in lines] == ["ENTRY", "3", "2", "1"]
    assert mentions(lines[1], "ann@example.com (admin, cli)", "disabled", "books", "enabled → disabled")
    assert f"max_attempts {WEBHOOKS.max_attempts} → 99" in lines[2]
    page = ok("ledger", "audit", "list", "--limit", "1", "-o", "json").json
    (entry,) = page["items"]
    assert (entry["did"], entry["before"], entry["role"]) == ("disabled destination books", "enabled", "admin")
    second = ok("ledger", "audit", "list", "--after", page["next"], "-o", "jsonl").lines
    assert [item["entry"] for item in second] == [2, 1]
    assert second[0]["after"] == {"policy": {"max_attempts": 99}}
    assert len(ok("ledger", "audit", "list", "--limit", "1", "--all", "--since", "1h", "-o", "jsonl").lines) == 3
    assert "no entry matches" in ok("ledger", "audit", "list", "--actor", "bob").err
    assert run("ledger", "audit", "list", "--since", "recently").code == 2


@pytest.mark.promise("audit-searched")
def test_audit_export_writes_the_requested_format_to_stdout() -> None:
    assert [item["entry"] for item in ok("ledger", "audit", "export").lines] == [1, 2, 3]
    assert [item["entry"] for item in ok("ledger", "audit", "export", "-o", "json").json["items"]] == [1, 2, 3]
    rows = list(
        csv.DictReader(ok("ledger", "audit", "export", "--csv", "--action", "destination.change").out.splitlines())
    )
    assert [row["reason"] for row in rows] == ["'=they asked"]
    assert run("ledger", "audit", "export", "--csv", "-o", "json").code == 2


@pytest.mark.promise("audit-damage-found")
def test_audit_verify_detects_a_truncated_log_only_when_given_a_checkpoint(folder: Path) -> None:
    intact = ok("ledger", "audit", "verify")
    assert "intact: 3 entries" in intact.out
    assert "redrive ledger audit checkpoint" in intact.err
    line = ok("ledger", "audit", "checkpoint").out
    (folder / "kept").write_text(line, "utf-8-sig")  # as Windows saves it
    (folder / "redrive-audit-checkpoint.txt").write_text(line)
    for filename in ("kept", "redrive-audit-checkpoint.txt"):
        assert "checkpoint" in ok("ledger", "audit", "verify", "--checkpoint", filename).out
    assert ok("ledger", "audit", "verify", "--checkpoint", line.strip(), "-o", "json").json["ok"] is True
    assert ok("ledger", "audit", "verify", "--checkpoint", "-", stdin=line).code == 0
    tamper("DELETE FROM audit WHERE audit = 3")
    assert ok("ledger", "audit", "verify").code == 0
    truncated = run("ledger", "audit", "verify", "--checkpoint", "kept")
    assert truncated.code == 1
    assert mentions(truncated.out, "truncated:", "entry 3", "missing", at_start=True)
    for checkpoint in ("missing", "redrive.db", "redrive-audit-1 nonsense"):
        assert run("ledger", "audit", "verify", "--checkpoint", checkpoint).code == 2


@pytest.mark.promise("audit-damage-found")
def test_verify_names_the_entry_that_was_edited() -> None:
    tamper("UPDATE audit SET actor = 'bob' WHERE audit = 2")
    result = run("ledger", "audit", "verify", "-o", "json")
    assert (result.code, result.json["ok"], result.json["checkpoint"]) == (1, False, None)
    assert [(problem["entry"], problem["how"]) for problem in result.json["wrong"]] == [(2, "edited")]
    assert run("ledger", "verify").code == 1
