"""What users of earlier releases wrote and typed, as the documentation of each taught them, does the same today."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.compatibility import transcript

import redrive

HERE = Path(__file__).parent
RELEASES = sorted(path.parent.name for path in HERE.glob("*/session.txt"))
SOURCE = Path(redrive.__file__).parents[1]
_WEEKEND = "webhooks were given up after hours, and outlive a weekend now"
IN_DOUBT = "an exception that nobody classified may have come after the effect"
_OF_APPLICATION = "it said the default where the application says otherwise, and its workers follow that"
_TWICE = "[(1, 'retryable', 'handler_error', ()), (2, 'retryable', 'handler_error', ())]"
_SYNC = (
    "[('sync', 'ambiguous', 'handler_error'), ('sync', '%s', 'handler_error'), "
    "('sync', 'permanent', 'payload_invalid')]"
)
ON_PURPOSE = {
    "`redrive status -o json`: accepted was 32, and is {'count': 32, 'more': False}": "0.2.0 counts to a bound",
    f"`python orders.py`: its answer[42] was {f'invoice large dead 2 False {_TWICE}'!r}, "
    f"and is {f'invoice large dead 2 True {_TWICE}'!r}": IN_DOUBT,
    f"`python orders.py`: its answer[23] was {_SYNC % 'attempts_exhausted'!r}, "
    f"and is {_SYNC % 'ambiguous'!r}": IN_DOUBT,
    "settings.slots.value was 100, and is 10": _OF_APPLICATION,
    "settings.solo_children.value was None, and is 0": _OF_APPLICATION,
    "origin was 'default', and is 'app shop:app'": _OF_APPLICATION,
    "rows.attempt was 2, and is 3": "an imported message's failure is stored as an attempt",
    "rows.foreign_queue was 1, and is 2": "an import also records which queues share the dead-letter queue",
    "max_attempts was 8, and is 24": _WEEKEND,
    "policy.max_age was 259200000000, and is 604800000000": _WEEKEND,
    "policy_version was '2574771323966617761', and is '2973221980644504153'": _WEEKEND,
    "policy_version was '6929616854522908126', and is '5920154984718602591'": "jobs outlive a night now",
    "policy_version was '8571161615956054111', and is '2480153598966338501'": "an interrupted Django task runs again",
}
"""What was changed on purpose, as the failing test says it or as that ends, and why."""


def check(release: str, folder: Path, ledger: str) -> None:
    """Play the release's session with its own files on an empty ledger."""
    before = transcript.read(HERE / release / "session.txt")
    transcript.lay_out(HERE / release, folder)
    now = transcript.play([step.command for step in before], folder, SOURCE, {"REDRIVE_LEDGER": ledger})
    missed = [text for text in transcript.differences(before, now) if not text.endswith(tuple(ON_PURPOSE))]
    assert not missed, f"users of {release} would miss:\n" + "\n".join(missed)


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
