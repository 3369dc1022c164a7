"""The commands of the sweep guides run as written."""

from __future__ import annotations

import shlex
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest
from tests.support.cli_rig import run
from tests.support.pages import ROOT, examples

ROWS = """
INSERT INTO viewing_note VALUES (1, 'acme', '2020-01-01', 'expired'), (2, 'acme', '2020-01-01', 'held');
INSERT INTO legal_hold VALUES (1, 'acme', 2, 'dispute', NULL);
"""


def run_commands(page: str) -> None:
    for command in examples(page, "sh")[0].splitlines():
        result = run(*shlex.split(command)[1:])
        assert result.code == 0, (command, result.out, result.err)


@pytest.mark.slow
def test_sweep_keeps_the_held_row_and_can_be_undone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    configuration = examples("sweeps/running", "toml")[0]
    archive = examples("sweeps/archives", "toml")[0]
    Path("redrive.toml").write_text(configuration.replace("[schedules.", f"{archive}[schedules."), "utf-8")
    with closing(sqlite3.connect("shop.db")) as database:
        database.executescript((ROOT / "examples/cleanup/schema.sql").read_text("utf-8") + ROWS)
        run_commands("sweeps/running")
        assert database.execute("SELECT body FROM viewing_note").fetchall() == [("held",)]
        run_commands("sweeps/archives")
        assert database.execute("SELECT body FROM viewing_note ORDER BY id").fetchall() == [("expired",), ("held",)]
