"""Ledger time on SQLite, where it is the processes' own clocks that make it."""

import logging
import time

import pytest
from tests.support.bench import Bench
from tests.support.harness import DELIVERED, RETRYABLE, START, Factory
from tests.support.ledger_kinds import LEDGERS

from redrive.domain.delivery import CompletionStatus, Disposition
from redrive.domain.units import HOUR, SECOND
from redrive.ledger.sqlite.clock import ALARM_US, LedgerClock


@pytest.fixture(params=["sqlite"])
def ledger(request: pytest.FixtureRequest) -> Factory:
    return LEDGERS[request.param](request)


@pytest.mark.promise("ledger-clock-repair")
def test_fast_host_clock_advances_ledger_time_and_warns_once(bench: Bench, caplog: pytest.LogCaptureFixture) -> None:
    fast_host = bench.host(skew=HOUR)
    fast_host.enqueue("a")
    assert fast_host.now() == START + HOUR
    assert caplog.records == [], "the wrong host cannot know"
    bench.enqueue("b")
    for key in "cde":
        bench.advance(SECOND)
        bench.enqueue(key)
    assert bench.now() == START + HOUR + 3 * SECOND, "it goes on from there, never back"
    (alarm,) = [record for record in caplog.records if record.name == "redrive.ledger"]
    assert alarm.levelno == logging.WARNING
    assert "3600 s ahead" in alarm.getMessage()


def test_clock_jump_expires_leases_without_duplicating_effects(bench: Bench) -> None:
    """On a ledger without a clock of its own: the lease is gone, the fence still holds."""
    job = bench.enqueue()
    lease = bench.lease()
    fast_host = bench.host(skew=HOUR)
    assert fast_host.reap().expired_leases == 1
    assert fast_host.reserve() == [], "its retry is not early by ledger time either"
    assert bench.close(lease, RETRYABLE) is CompletionStatus.EVIDENCE
    assert bench.close(lease, DELIVERED) is CompletionStatus.LATE_ACCEPTED
    assert bench.standing(job.seq) is Disposition.DELIVERED


@pytest.mark.parametrize(("skew", "alarms"), [(ALARM_US, 0), (ALARM_US + 1, 1)])
def test_skew_warning_is_logged_only_above_the_threshold(
    bench: Bench, caplog: pytest.LogCaptureFixture, skew: int, alarms: int
) -> None:
    bench.host(skew=skew).enqueue("a")
    bench.enqueue("b")
    assert len(caplog.records) == alarms


def test_skew_warning_repeats_after_the_skew_clears_and_returns(bench: Bench, caplog: pytest.LogCaptureFixture) -> None:
    bench.host(skew=HOUR).enqueue("a")
    bench.enqueue("b")
    bench.clock.skew = HOUR
    bench.enqueue("c")
    bench.clock.skew = 0
    bench.enqueue("d")
    assert len(caplog.records) == 2


def test_ledger_time_estimate_is_the_later_of_wall_clock_and_monotonic_time() -> None:
    now = {"wall": 100, "monotonic": 0}
    clock = LedgerClock(wall=lambda: now["wall"], monotonic=lambda: now["monotonic"])
    assert clock.estimate() == 100
    clock.observe(500)
    assert (clock.estimate(), clock.skew_us) == (500, 400)
    now.update(wall=150, monotonic=30)
    assert clock.estimate() == 530
    now.update(wall=900)
    assert clock.estimate() == 900
    assert clock.advance_to(400) == 900, "a stored time that is behind moves nothing"
    assert clock.advance_to(2000) == 2000
    now.update(monotonic=40)
    assert clock.estimate() == 2010
    clock.reset()
    assert clock.estimate() == 900


def test_ledger_clock_defaults_to_the_host_clock() -> None:
    clock = LedgerClock()
    first = clock.estimate()
    assert abs(first / 1e6 - time.time()) < 60
    clock.observe(first + HOUR)
    assert clock.estimate() >= first + HOUR
