"""The preview and the result of a cancellation."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from redrive.ledger.records import Record
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.bulk.report import BulkReport


@dataclass(frozen=True, slots=True)
class SeenCancellation(Record):
    """The part of a preview that a cancellation confirms.

    Attributes:
        selected_at: Time of the preview. Deliveries accepted later are not cancelled. With ``dead``, dead letters
            created later stay open.
        count: Number of deliveries and dead letters that the preview would cancel.
        digest: The preview's hash of the dead letters, if it selects only dead letters.
    """

    selected_at: int
    count: int
    digest: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class CancellationPreview(SeenCancellation):
    """A read-only preview of a cancellation."""

    summary: BulkReport
    """The deliveries in ``count`` by tenant and other properties, and those that would be skipped."""
    needs_approval: bool = False
    """Whether the dead letters to close exceed the ``approve_discard_over`` rule."""
    approver: str | None = None
    """With ``dead``, the user whose approval of exactly these dead letters is still valid."""
    replay: ReplayView | None = None
    """The replay that would be cancelled."""


@dataclass(frozen=True, slots=True)
class CancelReport(Record):
    """The changes that a cancellation made."""

    cancelled: int = 0
    """Number of deliveries or dead letters that were cancelled."""
    running: int = 0
    """Number of further deliveries that will be cancelled unless their running attempt succeeds."""
    skipped: Mapping[str, int] = field(default_factory=dict)
    """Number of selected deliveries that were left unchanged, by reason, such as ``finished`` or ``dead``."""
    replay: ReplayView | None = None
    """The cancelled replay. Its unsent deliveries remain dead letters."""
    summary: BulkReport | None = field(default=None, compare=False, repr=False)
    """The deliveries by tenant and other properties. None for a single ID, and with ``dead``."""
