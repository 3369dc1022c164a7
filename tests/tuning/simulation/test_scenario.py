"""Parsing and validation of simulation scenarios."""

from pathlib import Path

import pytest

from redrive.domain.policy import JOBS, WEBHOOKS
from redrive.domain.units import HOUR
from redrive.errors import InvalidInput
from redrive.tuning.simulation.scenario import MAX_BYTES, built_in, load, parse

MINIMAL = "arrivals.count = 5\n"


def test_scenario_without_policies_compares_the_job_and_webhook_defaults() -> None:
    assert parse(MINIMAL).policies == {"jobs": JOBS, "webhooks": WEBHOOKS}


def test_a_policy_inherits_from_its_preset_and_bare_durations_are_seconds() -> None:
    policy = parse(MINIMAL + 'policies.a = { preset = "webhooks", max_age = 3600 }').policies["a"]
    assert (policy.max_age, policy.base, policy.factor) == (HOUR, WEBHOOKS.base, WEBHOOKS.factor)


@pytest.mark.parametrize(
    ("text", "key", "fix"),
    [
        ("worker.count = 2", "worker", "workers"),
        ("workers = 2", "workers", "[workers]"),
        ("workers.count = true", "workers.count", "count = 1"),
        ("workers.count = 1001", "workers.count", "count = 1"),
        ('arrivals.over = "soon"', "arrivals.over", '"30s"'),
        ("limits.rate = 10", "limits.rate", "10/s"),
        ("limits.burst = 10", "limits.burst", "rate"),
        ('breaker.enabled = "no"', "breaker.enabled", "false"),
        ('breaker.window = "1s"', "breaker.window", "range"),
        ('destination.latency_p99 = "1ms"', "destination.latency_p99", "latency_p99 ="),
        ("failures.transient = 5", "failures.transient", "0.05"),
        ("failures.transient = nan", "failures.transient", "0.05"),
        ("failures = { transient = 0.6, lost_ack = 0.5 }", "failures.transient", "lost_ack"),
        ("failures.recovery = [{ share = 0.1 }]", "failures.recovery[1].after", "after ="),
        ("failures = { invalid = 0.5, recovery = { share = 0.6, after = 1 } }", "failures.recovery", "invalid"),
        ("outages = [{ at = 5, duration = 9 }, { duration = 9 }]", "outages[1].at", "merge"),
        ("outages = [{ duration = 9, response = 503 }]", "outages[1].response", "error"),
        ("outages = [1]", "outages", "[[outages]]"),
        ("terminations = { at = 1, workers = 2 }", "terminations.workers", "workers = 1"),
        ("policies.max_attempts = 3", "policies.max_attempts", "[policies."),
        ("policies.a.attempts = 3", "policies.a.attempts", "max_attempts"),
        ("policies.a.factor = 0.5", "policies.a.factor", "range"),
        ('policies."<b>" = {}', "policies.<b>", "letters"),
        ("\n".join(f"policies.p{n} = {{}}" for n in range(9)), "policies", "copy"),
        ("arrivals.over = 5m", "scenario", "quotes"),
    ],
)
def test_errors_name_the_file_the_key_and_the_fix(text: str, key: str, fix: str) -> None:
    with pytest.raises(InvalidInput) as raised:
        parse(MINIMAL + text, "my-scenario.toml")
    assert raised.value.param == key
    assert "my-scenario.toml" in raised.value.message
    assert key in raised.value.message
    assert fix in raised.value.hint


@pytest.mark.parametrize("text", ["", "arrivals = [{ count = 1000000 }, { count = 1 }]"])
def test_simulation_scenario_with_an_out_of_range_delivery_count_is_rejected(text: str) -> None:
    with pytest.raises(InvalidInput) as raised:
        parse(text)
    assert raised.value.param == "arrivals"


def test_files_saved_on_windows_are_read(tmp_path: Path) -> None:
    path = tmp_path / "sweep.toml"
    path.write_text(built_in()["sweep"], encoding="utf-8-sig", newline="\r\n")
    assert load(str(path)).deliveries == 240


@pytest.mark.parametrize("tail", [b"#" * MAX_BYTES, b"# \xe9", b"a = " + b"[" * 5000], ids=["large", "latin-1", "deep"])
def test_unreadable_files_are_rejected(tail: bytes, tmp_path: Path) -> None:
    path = tmp_path / "bad.toml"
    path.write_bytes(MINIMAL.encode() + tail)
    with pytest.raises(InvalidInput) as raised:
        load(str(path))
    assert raised.value.param == "scenario"
