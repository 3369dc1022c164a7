"""The documented retry and concurrency defaults match the code."""

import re
from dataclasses import replace
from pathlib import Path

import pytest
from tests.support.pages import section

from redrive.cli.options import with_options
from redrive.domain.policy import JOBS, WEBHOOKS, Jitter, Policy
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.worker.settings import WorkerSettings

pytestmark = pytest.mark.real_migrations

DOCS = Path(__file__).parents[2] / "docs"
PAGE = (DOCS / "jobs/retries.md").read_text()


def retry_span_us(policy: Policy, u: float) -> int:
    """How long after the first attempt the last one begins, without the attempts themselves."""
    return sum(policy.delay(number, u) for number in range(1, policy.max_attempts))


def format_delays(policy: Policy) -> str:
    delays = []
    for number in range(1, 7):
        us = policy.delay(number, 0.5)
        unit, name = next(
            (unit, name) for unit, name in ((HOUR, "h"), (MINUTE, "min"), (SECOND, "s")) if us >= 0.75 * unit
        )
        delays.append(f"{us / unit:.0f} {name}")
    return ", ".join(delays)


@pytest.mark.promise("defaults-outlive-outages")
def test_default_retries_last_over_63_hours_for_webhooks_and_15_hours_for_jobs() -> None:
    """At the shortest waits there can be, and with age to spare at the longest."""
    assert retry_span_us(WEBHOOKS, 0.0) > 63 * HOUR, "Friday 18:00 to Monday 9:00"
    assert retry_span_us(JOBS, 0.0) > 15 * HOUR, "18:00 to 9:00"
    for policy in (WEBHOOKS, JOBS):
        assert retry_span_us(policy, 1.0) < policy.max_age


@pytest.mark.parametrize(("name", "policy", "unit", "digits"), [("Job", JOBS, HOUR, 0), ("Webhook", WEBHOOKS, DAY, 1)])
def test_documented_retry_schedules_match_the_default_policies(
    name: str, policy: Policy, unit: int, digits: int
) -> None:
    span = (
        " to ".join(f"{retry_span_us(policy, u) / unit:.{digits}f}" for u in (0, 1))
        + {HOUR: " hours", DAY: " days"}[unit]
    )
    assert f"| {name} | {policy.max_attempts} | {policy.max_age // DAY} days | {span} |" in PAGE
    backoff = f"{policy.base // SECOND} s | {policy.factor:g} | {policy.cap // HOUR} h"
    assert f"| {name} | {backoff} | {format_delays(policy)}, ... |" in PAGE


def test_documented_worker_concurrency_matches_the_default_settings() -> None:
    settings = WorkerSettings()
    for text in (
        section("operate/deploy.md", "Choose the concurrency"),
        section("reference/workers.md", "Job slots and webhook slots"),
    ):
        assert {settings.slots, settings._for_threads().slots} <= set(map(int, re.findall(r"\d+", text)))
    assert settings.spare == settings.slots // 5


def test_retry_policy_named_short_in_the_docs_equals_the_default_of_version_0_3_0() -> None:
    (text,) = (line.partition(" = ")[2] for line in PAGE.splitlines() if line.startswith("SHORT = "))
    short = JOBS.overlay(eval(text, {"Policy": Policy}))
    assert short.version == 2839974666849960895, "as 0.3.0 stored its default"
    assert retry_span_us(short, 1) < 64 * SECOND
    assert "give destinations `--max-attempts 4`" in PAGE
    assert retry_span_us(replace(WEBHOOKS, max_attempts=4), 1) < 2 * MINUTE


def test_documented_command_upgrades_a_0_3_0_destination_to_the_current_retry_policy() -> None:
    (command,) = (line for line in PAGE.splitlines() if line.startswith("$ redrive destination change"))
    words = command.split()[5:]
    options = {
        name.removeprefix("--").replace("-", "_"): value for name, value in zip(words[::2], words[1::2], strict=True)
    }
    policy_options = options | {"max_attempts": int(options["max_attempts"])}
    old_policy = JOBS.overlay(Policy(8, "3d", "5s", 4.0, "8h", "1s", Jitter.EQUAL))
    assert with_options(old_policy, policy_options) == WEBHOOKS
