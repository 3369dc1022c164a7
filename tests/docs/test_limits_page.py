"""Check the commands, defaults and calculations in docs/operate/limits.md against the code."""

from __future__ import annotations

import re
import shlex
import tomllib
from pathlib import Path

import pytest
from tests.support.cli_rig import environment, ok, run

from redrive.config.limits import parse_limits
from redrive.domain import fairness
from redrive.domain.decide import OWN_FAULTS_PER_ATTEMPT
from redrive.domain.gates import Rate
from redrive.insight.why import MAX_WINDOW_US
from redrive.ledger.stats.load import WINDOW_US
from redrive.worker.settings import WorkerSettings

SECOND = 1_000_000
DOCS = Path(__file__).parents[2] / "docs"
PAGE = (DOCS / "operate/limits.md").read_text()
FLAT = " ".join(PAGE.split())


def blocks(language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)


@pytest.fixture
def ledger(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """A ledger with the destination that the page speaks of; a delivery of it."""
    monkeypatch.chdir(tmp_path)
    for name in environment():
        if name.startswith("REDRIVE_"):
            monkeypatch.delenv(name)
    ok("init", "-q")
    ok("destination", "add", "acme", "https://example.com/hook", "--secret", "env:SECRET", "-q")
    published = ok("publish", "order.paid", "{}", "--event-id", "1", "-o", "json").json
    return str(published["deliveries"][0])


@pytest.mark.slow
def test_every_command_in_the_limits_docs_runs(ledger: str) -> None:
    commands = [line[2:] for block in blocks("console") for line in block.splitlines() if line.startswith("$ ")]
    assert len(commands) >= 13
    for text in commands:
        words = shlex.split(text.replace("dlv_01h7...", ledger))
        assert words[0] == "redrive"
        result = run(*words[1:])
        assert result.code == 0, (text, result.err)
    listed = {(item["kind"], item["name"]): item for item in ok("limit", "list", "-o", "json").json["items"]}
    assert listed["tenant", "gold"]["weight"] == 3
    assert ("handler", "mail") not in listed, "it was cleared"
    inline = re.search(r"`redrive (limit set --tenant trial --max-waiting 10000)`", FLAT)
    assert inline is not None
    ok(*inline[1].split(), "--when-full", "flag")


def test_the_configuration_example_is_valid() -> None:
    (limits,) = (tomllib.loads(block) for block in blocks("toml"))
    assert len(parse_limits(limits["limits"])) == 4


def test_documented_limit_lease_and_retry_defaults_match_the_code() -> None:
    assert f"`retry_share = {WorkerSettings().retry_share}`" in FLAT
    deployment = (DOCS / "operate/deploy.md").read_text()
    assert f"after {WorkerSettings().lease_s:g} seconds by default" in deployment
    assert f"{OWN_FAULTS_PER_ATTEMPT}th consecutive" in (DOCS / "jobs/retries.md").read_text()
    small, large = Rate.parse("5/s").default_burst, Rate.parse("100/s").default_burst
    assert f"{small} for `5/s`, {large} for `100/s`" in FLAT
    assert f"last {WINDOW_US / (60 * SECOND):g} minutes" in FLAT
    assert f"up to {MAX_WINDOW_US / (3600 * SECOND):g} hours" in FLAT


def test_capacity_example_in_the_docs_matches_the_computed_values() -> None:
    ceiling = fairness.capacity(50, 0.4 * SECOND, 10.0, None)
    assert (ceiling.per_second, ceiling.bound) == (10.0, fairness.Bottleneck.RATE)
    assert "W / S = 125/s" in FLAT
    assert fairness.capacity(50, 0.4 * SECOND, None, None).per_second == 125.0
    assert "9,000 x 1.25 / (10 - 7.5) = 4,500 s" in FLAT
    assert fairness.drain_us(9000, 1.25, 10.0, 6 * 1.25) == 4500 * SECOND
    assert "A = 8" in FLAT
    assert fairness.drain_us(9000, 1.25, 10.0, 8 * 1.25) is None
    assert "at most 15 in any second and 605 in any minute" in FLAT
