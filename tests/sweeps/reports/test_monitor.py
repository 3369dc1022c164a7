"""Background counts for sweep metrics."""

import threading

import pytest
from tests.support.waiting import NEVER_S

from redrive.domain.metrics import SweepBacklog
from redrive.sweeps.reports import monitor


def test_metrics_scrapes_return_the_cached_sweep_backlog_while_a_slow_recount_runs(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    calls, stuck, release = list[str](), threading.Event(), threading.Event()

    def count(policy: str) -> SweepBacklog:
        calls.append(policy)
        if len(calls) > 1:
            stuck.set()
            release.wait(NEVER_S)
        return SweepBacklog(len(calls), None)

    metrics = monitor.Monitor(count)
    assert metrics.start(["notes"])() == {"notes": (1, None)}
    monkeypatch.setattr(monitor, "MAX_WAIT_S", 0)
    try:
        assert [metrics.start(["notes"])() for _ in range(3)] == [{"notes": (1, None)}] * 3
        assert stuck.wait(60)
        assert len(calls) == 2
    finally:
        release.set()
