"""Run the examples in the retention, monitoring and access pages."""

import re
import shlex
from pathlib import Path

import pytest
from tests.support.cli_rig import ok

pytestmark = [pytest.mark.slow, pytest.mark.real_migrations]

DOCS = Path(__file__).parents[2] / "docs"


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Create a ledger with the documented retention settings."""
    monkeypatch.chdir(tmp_path)
    (settings,) = re.findall(r"```toml\n(.*?)```", (DOCS / "operate/maintenance.md").read_text("utf-8"), re.DOTALL)
    Path("redrive.toml").write_text(settings)
    ok("init")


@pytest.mark.parametrize(
    "name", ["operate/maintenance.md", "operate/backups.md", "operate/monitoring.md", "operate/access.md"]
)
def test_commands_in_the_operations_docs_run_successfully(name: str) -> None:
    commands = re.findall(r"^\$ redrive ([^#>\n]+)", (DOCS / name).read_text("utf-8"), re.MULTILINE)
    finite = [command for command in commands if "--listen" not in command]
    assert finite
    for command in finite:
        words = shlex.split(command)
        if words[-1] == "tok_...":
            words[-1] = ok("token", "list", "-o", "json").json["items"][0]["id"]
        ok(*words)


def test_check_command_prints_the_number_of_days_for_which_the_docs_say_idempotency_keys_are_kept() -> None:
    (days,) = re.findall(r"for (\d+) days", (DOCS / "operate/maintenance.md").read_text("utf-8"))
    assert re.search(rf"\b{days} ?d", ok("check").out)
