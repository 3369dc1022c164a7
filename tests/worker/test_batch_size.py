"""The size and pace of claims under a backlog."""

import itertools
import time
from collections.abc import Sequence

import pytest
from tests.worker.leases import lease

from redrive.worker.batch_size import MIN_SIZE, BatchSize

MAXIMUM = 100


@pytest.fixture(autouse=True)
def expensive_claims(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make each claim's deliveries take one second of CPU time."""
    monkeypatch.setattr(time, "thread_time", itertools.count(1).__next__)


def after_claims(claims: Sequence[Sequence[str]], *, failing: bool = False) -> BatchSize:
    """Observe full claims, each given as the tenants of its deliveries."""
    size, failures = BatchSize(MAXIMUM), 0
    for tenants in claims:
        failures += len(tenants) * failing
        size.observe([lease(seq, tenant=tenant) for seq, tenant in enumerate(tenants)], failures, is_backlog=True)
    return size


def test_expensive_backlog_of_few_tenants_gets_small_claims() -> None:
    assert after_claims([["a", "b"] * 10] * 20).limit == MIN_SIZE


def test_claims_grow_again_when_no_tenant_is_served_twice() -> None:
    many_tenants = [f"tenant-{number}" for number in range(20)]
    assert after_claims([["a"] * 20] * 20 + [many_tenants] * 20).limit >= MAXIMUM - 1


@pytest.mark.parametrize(
    ("claims", "failing", "should_pause"),
    [
        pytest.param([["b"]] + [["a"] * 20] * 5, True, True, id="failing-beside-another-tenant"),
        pytest.param([["a"] * 20] * 5, True, False, id="failing-alone"),
        pytest.param([["b"]] + [["a"] * 20] * 5, False, False, id="succeeding"),
        pytest.param([["a"] * 19 + ["b"]] * 5, True, False, id="another-tenant-has-work"),
    ],
)
def test_only_a_failing_backlog_that_delays_other_tenants_is_paced(
    claims: list[list[str]], failing: bool, should_pause: bool
) -> None:
    assert after_claims(claims, failing=failing).should_pause is should_pause
