"""The rate and safety settings of a replay or resend."""

from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import Any, Final, Self

from redrive.domain.limits import Rate
from redrive.domain.recovery import DEFAULT_REPLAY_ATTEMPTS
from redrive.domain.release import DEFAULT_CANARY_SIZE, HALT_PERCENT
from redrive.domain.selectors import without_none
from redrive.errors import InvalidInput

DEFAULT_RATE: Final = Rate(10, per_us=1_000_000)
"""Default replay rate of 10 per second, low enough not to overload a receiver that has just recovered."""


@dataclass(frozen=True, slots=True)
class Pacing:
    """The rate and safety settings of a replay.

    Attributes:
        rate: Maximum rate of deliveries, such as ``10/s`` or ``100/min``.
        canary: Size of the canary batch, which must finish before the rest is sent. From 0 (no canary) to 10,000.
        halt_percent: Halt automatically if more than this percentage of finished deliveries fail again.
        attempts: Maximum attempts per delivery, from 1 to 100. A lower limit in the retry policy takes precedence.
    """

    rate: Rate = DEFAULT_RATE
    canary: int = DEFAULT_CANARY_SIZE
    halt_percent: int = HALT_PERCENT
    attempts: int = DEFAULT_REPLAY_ATTEMPTS

    def __post_init__(self) -> None:
        for name, minimum, maximum in (("canary", 0, 10_000), ("halt_percent", 0, 100), ("attempts", 1, 100)):
            value = getattr(self, name)
            if isinstance(value, bool) or not isinstance(value, int) or not minimum <= value <= maximum:
                raise InvalidInput(f"{name} must be {minimum} to {maximum:,}", param=name)

    @classmethod
    def from_options(cls, options: Mapping[str, Any]) -> Self:
        """Build the pacing from the options that are named after its fields. None stands for the default."""
        chosen = without_none(**{field.name: options.get(field.name) for field in fields(cls)})
        if "rate" in chosen and not isinstance(chosen["rate"], Rate):
            chosen["rate"] = Rate.parse(chosen["rate"])
        return cls(**chosen)
