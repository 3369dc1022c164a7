"""Steps all live replays, each when its next step is due."""

from functools import partial
from typing import NamedTuple

from redrive.domain.release import ReplayProgress
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.stats.replay_scan import Scanner
from redrive.operations.replays.steps import POLL_INTERVAL_S, StepResult, advance_replay


class ReplayRound(NamedTuple):
    """The result of stepping the live replays."""

    has_progressed: bool
    has_more: bool
    """Whether a replay can queue more deliveries without waiting for an outcome or a blocked destination."""
    pause_s: float | None
    """Seconds until the next round, or None if no replay is live."""


class ReplayDriver:
    """Advances replays. Any number of drivers can share a ledger. Methods block, but never sleep."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._scanner = Scanner()
        self._steps: dict[tuple[str, str], tuple[float, StepResult]] = {}
        """The time of the next step and the last result, by replay ID and state."""

    def step(self, replay_id: str) -> StepResult:
        """Advance a replay by one transaction."""
        operation = partial(advance_replay, replay_id=replay_id, scanner=self._scanner, ledger=self._ledger)
        return self._ledger.transact_sync(operation, "operator")

    def step_all(self, now_s: float, *, force: bool = False) -> ReplayRound:
        """Step each live replay that is due at the monotonic time ``now_s``, or with ``force`` every one."""
        previous, steps = self._steps, dict[tuple[str, str], tuple[float, StepResult]]()
        now = self._ledger.estimate()
        for replay_id, state in self._ledger.peek_sync(lambda tx: tx.rows(sql("replay_steppable"), (now,))):
            last_step = previous.get((replay_id, state))  # a replay that has just started or resumed has none
            if force or last_step is None or last_step[0] <= now_s:
                result = self.step(replay_id)
                last_step = now_s + result.pause_s, result
            steps[replay_id, state] = last_step
        self._steps = steps
        return ReplayRound(
            has_progressed=_progress(previous) != _progress(steps),
            has_more=any(result.has_more for _, result in steps.values()),
            pause_s=min(POLL_INTERVAL_S, *(due_s - now_s for due_s, _ in steps.values())) if steps else None,
        )


def _progress(steps: dict[tuple[str, str], tuple[float, StepResult]]) -> dict[str, ReplayProgress]:
    return {replay_id: result.progress for (replay_id, _), (_, result) in steps.items()}
