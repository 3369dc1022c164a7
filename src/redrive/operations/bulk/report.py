"""The preview or result of a bulk retry or cancellation, and its description for the CLI and the console."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from redrive.domain.effect import AMBIGUITY_TEXT, Ambiguity
from redrive.ledger.records import Record

_SKIP_REASONS: Final = {
    "dead": "dead-lettered; to drop them, cancel them with --dead; to send them again, use redrive recover",
    "finished": "already finished",
    "running": "running now",
    "cancelling": "cancellation already requested",
    "held": "held by an operator or a disabled destination; resume the delivery or the destination first",
    "paused": "paused; resume first",
    "retry_after": "the receiver or handler requested a delay (Retry-After) that has not ended",
    "scheduled": "scheduled for a later first attempt",
    "awaiting_turn": "blocked by a lock or sequence; each starts when its turn comes",
    "due": "already due",
    "due_sooner": "already due sooner than this rate would allow",
}
BLOCKING_REASONS: Final = ("dead", "held", "paused", "retry_after")
"""The reasons for skipping a delivery that needs another action, or the same action later."""
_LOW_RISK: Final = (Ambiguity.ERROR_RESPONSE, Ambiguity.IDEMPOTENT)


@dataclass(frozen=True, slots=True)
class SeenRetry:
    """The part of a preview that an early retry confirms.

    Attributes:
        selected_at: The preview's ``selected_at``. Deliveries accepted later are not changed.
    """

    selected_at: int


@dataclass(frozen=True, slots=True)
class BulkReport(Record):
    """The preview or result of a bulk retry or cancellation."""

    selected_at: int
    """Time of the selection. Deliveries accepted later are not included."""
    count: int = 0
    """Number of deliveries that were, or would be, retried early or cancelled."""
    destinations: Mapping[str, int] = field(default_factory=dict)
    """``count`` by destination."""
    skipped: Mapping[str, int] = field(default_factory=dict)
    """Number of unchanged deliveries by reason, such as ``paused`` or ``retry_after``."""
    sample: tuple[str, ...] = ()
    """IDs of the oldest five deliveries in ``count``."""
    ambiguous: int | None = None
    """Deliveries in ``count`` that may have taken effect and are not idempotent. None in the result of a retry."""
    ambiguities: Mapping[str, int] = field(default_factory=dict)
    """Number of deliveries for each :class:`~redrive.domain.effect.Ambiguity`. Empty in the result of a retry."""
    applied: int | None = None
    """Deliveries in ``count`` whose success was reported late. None in the result of a retry."""
    running: int = 0
    """Deliveries in ``count`` that are cancelled only if their running attempt fails."""
    last_attempt: int = 0
    """Deliveries in ``count`` that become dead letters if this retry fails."""
    rate: str | None = None
    last_due_at: int | None = None
    """The latest new due time."""
    breakers: tuple[str, ...] = ()
    """Destinations whose open circuit breaker sends its trial delivery immediately."""
    tenants: Mapping[str, int] = field(default_factory=dict)
    """``count`` by tenant."""
    event_types: Mapping[str, int] = field(default_factory=dict)
    """``count`` by event type, without the jobs that have none."""
    dead_letters: int = 0
    """Deliveries in ``count`` that are dead letters, which a cancellation closes."""
    resends: Mapping[str, int] = field(default_factory=dict)
    """Number of the events that a cancellation skips as ``unsent``, by the ID of the resend that will send them."""

    @property
    def has_effect(self) -> bool:
        """Whether the action changes a delivery or a circuit breaker."""
        return bool(self.count or self.breakers)

    @property
    def blocked(self) -> int:
        """Number of skipped deliveries that need another action, or the same action later."""
        return sum(self.skipped.get(reason, 0) for reason in BLOCKING_REASONS)

    @property
    def already_due(self) -> int:
        """Number of skipped deliveries that will be attempted at least as soon without a retry."""
        return self.skipped.get("due", 0) + self.skipped.get("due_sooner", 0)

    def skips(self) -> list[tuple[int, str]]:
        """Return (count, explanation) for each reason in ``skipped``."""
        unsent = f"events that a resend will still send; to stop them, cancel {', '.join(self.resends)}"
        explanations = _SKIP_REASONS | {"unsent": unsent}
        return [(count, explanations.get(reason, reason)) for reason, count in self.skipped.items()]

    def notes(self) -> Iterator[str]:
        """Yield notes on deliveries that may already have taken effect, where the risk is too low for a warning.

        The wording depends on the action: a bulk retry has a ``rate``, and a cancellation has none.
        """
        for kind in _LOW_RISK:
            if count := self.ambiguities.get(kind):
                # An idempotent handler makes a retry safe, but cancelling does not undo its changes.
                is_cancellation = kind is Ambiguity.IDEMPOTENT and not self.rate
                text = (
                    "the handler may have made changes, which are not undone"
                    if is_cancellation
                    else AMBIGUITY_TEXT[kind]
                )
                yield f"for {count:,}, {text}"

    def warnings(self) -> Iterator[str]:
        """Yield the consequences to show before asking for confirmation."""
        if self.applied:
            yield f"{self.applied:,} already took effect: success was reported late"
        for kind in Ambiguity:
            if kind not in _LOW_RISK and (count := self.ambiguities.get(kind)):
                yield f"{count:,} may already have taken effect: {AMBIGUITY_TEXT[kind]}"
        if self.dead_letters:
            yield f"{self.dead_letters:,} dead-lettered will be closed, and no replay will send them"
        if self.running:
            yield f"{self.running:,} running now will be cancelled only if the current attempt fails"
        if self.last_attempt:
            yield f"{self.last_attempt:,} will be dead-lettered if this attempt fails"
        if self.breakers:
            yield (
                "an open circuit breaker will send one trial delivery now; if it succeeds, all due deliveries are sent "
                "within the destination's limits"
            )
