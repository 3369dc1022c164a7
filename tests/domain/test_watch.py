"""The watch period counts only the time in which a consumer could have run a message."""

import pytest

from redrive.domain.units import SECOND
from redrive.domain.watch import QueueActivity, WatchClock

IDLE, ABANDONED = QueueActivity(ready=0, consumers=1), QueueActivity(ready=5, consumers=0)
HISTORIES = {
    "idle consumer": (lambda second: IDLE, 60),
    "polling consumer": (lambda second: QueueActivity(ready=0, consumers=0), 60),
    "no consumer": (lambda second: ABANDONED, None),
    "late consumer": (lambda second: ABANDONED if second < 300 else IDLE, 360),
    "consumer returns its messages": (lambda second: ABANDONED if 59 <= second < 300 else IDLE, 360),
    "consumer scales to zero": (lambda second: ABANDONED if second % 20 == 10 else IDLE, 77),
    "backlog": (lambda second: QueueActivity(ready=max(0, 500 - second), consumers=1), 560),
    "busy queue that never shrinks": (lambda second: QueueActivity(ready=100, consumers=30), 260),
    "delay queue": (lambda second: QueueActivity(ready=0, consumers=0, delayed=int(second < 300)), 360),
}


@pytest.mark.parametrize("history", HISTORIES)
@pytest.mark.promise("import-watch-needs-consumer")
def test_watch_ends_one_period_after_the_message_could_run(history: str) -> None:
    activity_at, expected_s = HISTORIES[history]
    clock, ended_s = WatchClock(), None
    for second in range(700):
        now = (second + 1) * SECOND
        clock = clock.advance(now, activity_at(second), 60 * SECOND, drained_at=now)
        if clock.watched_until >= SECOND:
            ended_s = second
            break
    assert ended_s == expected_s
    assert len(clock.checkpoints) <= 200
