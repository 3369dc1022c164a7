"""Which due times run, and which do not, and why."""

import pytest

from redrive.domain.schedule import CatchUp, Overlap, Schedule, decide_due_times, format_due_time, starts_at
from redrive.domain.timing import Every
from redrive.domain.units import DAY, MINUTE

HOUR = 60 * MINUTE
NOW = 100 * DAY + 5 * MINUTE
DUE = [NOW - 5 * MINUTE - n * HOUR for n in (30, 2, 1, 0)]
"""What an hourly schedule has missed, the first outside a window of a day."""


def decisions(due: list[int] = DUE, catch_up: str = "latest", overlap: str = "buffer_one", **state: bool) -> list[str]:
    schedule = Schedule("s", Every(HOUR), "job", catch_up=CatchUp(catch_up), overlap=Overlap(overlap))
    decided = decide_due_times(schedule, due, NOW, **state)
    assert [at for at, _ in decided] == due[: len(decided)]
    return [str(decision) for _, decision in decided]


@pytest.mark.promise("schedule-catch-up")
def test_catch_up_policy_decides_missed_runs() -> None:
    late = "outside_window"
    assert decisions() == [late, "superseded", "superseded", "run"]
    assert decisions(more=True) == [late, "superseded", "superseded", "superseded"]
    assert decisions(catch_up="all", overlap="allow") == [late, "run", "run", "run"]
    assert decisions(catch_up="all") == [late, "run"], "one after the other"
    assert decisions(catch_up="skip") == [late] * 4
    assert decisions([NOW - MINUTE], catch_up="skip") == ["run"], "a deploy is no miss"
    assert decisions(paused=True) == ["paused"] * 4


@pytest.mark.promise("schedule-overlap")
def test_overlap_policy_decides_runs_due_while_the_previous_run_is_active() -> None:
    assert decisions(DUE[-1:], busy=True) == [], "it waits"
    assert decisions(DUE[-2:], busy=True) == ["superseded"], "one at most waits: the latest"
    assert decisions(DUE[-1:], overlap="skip", busy=True) == ["overlap_skipped"]
    assert decisions(DUE[-1:], overlap="allow", busy=True) == ["run"]


def test_schedule_jitter_is_deterministic_and_less_than_the_interval() -> None:
    spread = {}
    for jitter in (0, 10 * MINUTE, DAY):
        schedule = Schedule("s", Every(HOUR), "job", jitter_us=jitter)
        offsets = [starts_at(schedule, n * HOUR) - n * HOUR for n in range(300)]
        assert offsets == [starts_at(schedule, n * HOUR) - n * HOUR for n in range(300)]
        assert all(0 <= offset < min(jitter, HOUR) or jitter == offset == 0 for offset in offsets)
        spread[jitter] = len(set(offsets))
    assert spread == {0: 1, 10 * MINUTE: 300, DAY: 300}
    assert [format_due_time(at) for at in (DAY, DAY + 30_000_000)] == ["1970-01-02T00:00Z", "1970-01-02T00:00:30Z"]
