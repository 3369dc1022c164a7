"""Check the defaults and calculations in the guide and reference for limits against the code."""

import tomllib
from pathlib import Path

import pytest
from tests.support.pages import examples

from redrive.config.limits import parse_limits
from redrive.domain import fairness
from redrive.domain.decide import OWN_FAULTS_PER_ATTEMPT
from redrive.domain.limits import Rate
from redrive.health.why import MAX_WINDOW_US
from redrive.ledger.stats.load import WINDOW_US
from redrive.worker.settings import WorkerSettings

pytestmark = pytest.mark.real_migrations

SECOND = 1_000_000
DOCS = Path(__file__).parents[2] / "docs"
PAGES = ("operate/limits.md", "operate/sizing.md", "reference/limits.md")
FLAT = " ".join(word for page in PAGES for word in (DOCS / page).read_text().split())


def test_the_configuration_example_is_valid() -> None:
    (limits,) = (tomllib.loads(block) for block in examples("operate/limits", "toml"))
    assert len(parse_limits(limits["limits"])) == 7


def test_documented_limit_lease_and_retry_defaults_match_the_code() -> None:
    assert f"`retry_share = {WorkerSettings().retry_share}`" in FLAT
    deployment = (DOCS / "operate/deploy.md").read_text()
    assert f"after {WorkerSettings().lease_s:g} seconds by default" in deployment
    assert f"{OWN_FAULTS_PER_ATTEMPT}th consecutive" in (DOCS / "reference/jobs.md").read_text()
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
