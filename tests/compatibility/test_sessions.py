"""What users of earlier releases wrote and typed, as the documentation of each taught them, does the same today."""

from __future__ import annotations

from pathlib import Path

import pytest
from packaging.version import Version
from tests.compatibility import transcript
from tests.compatibility.expectations import ON_PURPOSE, SOURCE

pytestmark = [pytest.mark.real_migrations, pytest.mark.critical]

HERE = Path(__file__).parent
RELEASES = sorted((path.parent.name for path in HERE.glob("*/session.txt")), key=Version)
RETENTION_RAN = "`redrive status -o json`: retention.ran_at was None, and is "
"""A difference, with a varying time, because burst workers now run retention."""


def exempt_shared_receiver(program: Path) -> None:
    """Take the changelog's required action for an endpoint that has the address and port of an internal destination."""
    exemption = 'endpoint_address_policy=AddressPolicy.build(["127.0.0.1/32"], [PORT], allow_http=True)'
    program.write_text(program.read_text().replace(" address_policy=", f" {exemption}, address_policy="))


def check(release: str, folder: Path, ledger: str) -> None:
    """Play the release's session with its own files on an empty ledger."""
    before = transcript.read(HERE / release / "session.txt")
    transcript.lay_out(HERE / release, folder)
    if release == "0.8.0":
        exempt_shared_receiver(folder / "shop.py")
    now = transcript.play([step.command for step in before], folder, SOURCE, {"REDRIVE_LEDGER": ledger})
    missed = [
        text
        for text in transcript.differences(before, now)
        if not (text.endswith(tuple(ON_PURPOSE)) or text.startswith(RETENTION_RAN))
    ]
    assert not missed, f"users of {release} would miss:\n" + "\n".join(missed)


@pytest.mark.slow
@pytest.mark.promise("earlier-programs")
@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.full_except("0.3.0+35eea32", "0.5.0")
def test_cli_transcript_of_an_earlier_version_produces_the_same_output_on_sqlite(release: str, tmp_path: Path) -> None:
    check(release, tmp_path, f"sqlite:///{tmp_path}/shop.db")


@pytest.mark.full
@pytest.mark.promise("earlier-programs")
@pytest.mark.parametrize(
    "release", [*RELEASES[1:3], *(pytest.param(version, marks=pytest.mark.full) for version in RELEASES[3:])]
)
def test_cli_transcript_of_an_earlier_version_produces_the_same_output_on_postgres(
    release: str, tmp_path: Path, database: str
) -> None:
    check(release, tmp_path, database)


def test_every_cli_command_of_earlier_versions_appears_in_a_recorded_transcript() -> None:
    lists = "".join(path.read_text() for path in HERE.glob("*/command_line.txt"))
    commands = {line for line in lists.splitlines() if line[0] != " "}
    typed = "".join(path.read_text() for path in HERE.rglob("session.txt"))
    assert [command for command in sorted(commands - {"redrive"}) if f"\n$ {command} " not in typed] == []
