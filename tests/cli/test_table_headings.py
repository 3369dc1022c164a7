"""Terminals show descriptive column headings, and pipes keep the released ones."""

from __future__ import annotations

import pytest
from rich.console import Console

from redrive.cli.output import Output


@pytest.mark.parametrize(("terminal", "heading"), [(True, "SCOPE"), (False, "GATE")])
def test_cli_table_column_named_gate_is_renamed_to_scope_on_a_terminal_but_not_in_piped_output(
    capsys: pytest.CaptureFixture[str], terminal: bool, heading: str
) -> None:
    output = Output()
    output.out = Console(force_terminal=terminal, color_system=None)
    output.table(["GATE", "RATE"], [["crm", "5/s"]])
    assert capsys.readouterr().out.split() == [heading, "RATE", "crm", "5/s"]
