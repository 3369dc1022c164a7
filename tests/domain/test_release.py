"""When a release halts itself."""

import pytest

from redrive.domain.release import HALT_SAMPLE, ReplayProgress, exceeds_halt_threshold


@pytest.mark.parametrize(
    ("delivered", "failed", "canary", "halts"),
    [
        (0, HALT_SAMPLE - 1, 0, False),  # too few have ended to say anything
        (HALT_SAMPLE - 6, 6, 0, True),
        (HALT_SAMPLE - 5, 5, 0, False),  # exactly the share that is allowed
        (0, 10, 10, True),  # the canary is small, and has ended
        (0, 9, 10, False),
    ],
)
def test_replay_halts_on_a_high_failure_rate_only_after_a_minimum_number_of_deliveries_finished(
    delivered: int, failed: int, canary: int, halts: bool
) -> None:
    progress = ReplayProgress(1000, delivered + failed, 0, delivered, failed)
    assert exceeds_halt_threshold(progress, canary, halt_percent=10) is halts
