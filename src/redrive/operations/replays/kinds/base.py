"""The interface that each kind of plan implements."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from redrive.domain.identity import to_text
from redrive.domain.message_copy import ConfiguredQueue
from redrive.errors import Conflict, InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.stats.replay_scan import ReleaseCandidate
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tx import Tx
from redrive.operations.replays.copy_plans import FindQueues
from redrive.operations.replays.preview import PlanPreview, Selection
from redrive.operations.replays.resend import Resend

ItemPage = tuple[list[dict[str, Any]], str | None]
"""The fields of each ``ReplayItem`` on a page, and the cursor of the next page, which is None on the last page."""
DiffCounts = tuple[Mapping[str, int], Mapping[str, int], int]
"""The fields of a ``PlanDiff``: ``gone``, ``left_out`` and ``new``."""


class PlanKind[SelectionT: Selection | Resend, PreviewT: PlanPreview](ABC):
    """Selects, stores and sends the items of one kind of plan. Approval, canary, rate and halt are common to all."""

    @abstractmethod
    def preview(
        self, ledger: Ledger, selection: SelectionT, queues: FindQueues, actor: str, *, unpaused: bool
    ) -> PreviewT:
        """Find the eligible and excluded items, without changing anything. ``unpaused`` ignores pauses."""

    @abstractmethod
    def accepts(self, selection: Selection | Resend, preview: PlanPreview) -> bool:
        """Return whether a selection and a preview are both of this kind, and have the same options."""

    def stored_selection(self, selection: SelectionT) -> dict[str, Any]:
        """Return the stored form of a selection, whose keys identify the plan's kind."""
        return selection.as_dict()

    @abstractmethod
    def store(self, tx: Tx, now: int, *, number: int, preview: PreviewT, chunk: slice) -> None:
        """Add a slice of a preview's items to the plan ``number``."""

    def finish(self, tx: Tx, now: int, number: int, preview: PreviewT, target: ConfiguredQueue | None) -> None:  # noqa: B027 - optional
        """Complete a plan after all its items are stored. ``target`` is the queue that ``preview.to`` names."""

    @abstractmethod
    def items(self, tx: Tx, view: ReplayView, anchor_id: str, offset: int, limit: int) -> ItemPage:
        """List the items that follow the cursor ``anchor_id.offset``, oldest first."""

    @abstractmethod
    def diff(self, ledger: Ledger, view: ReplayView, queues: FindQueues, actor: str) -> DiffCounts:
        """Compare a plan with the items that its selection matches now."""

    @abstractmethod
    def matches_digest(self, tx: Tx, view: ReplayView) -> bool:
        """Return whether a plan's stored items still match its digest."""

    @abstractmethod
    def release(self, tx: Tx, now: int, ledger: Ledger, view: ReplayView, rows: Sequence[ReleaseCandidate]) -> int:
        """Queue a delivery for each item that is still eligible, skip the others, and return the number queued."""

    def settle(self, tx: Tx, now: int, view: ReplayView, positions: Iterable[int]) -> None:  # noqa: B027 - optional
        """React to the items at ``positions``, which have just been recorded as delivered or failed."""


def format_id(prefix: str, raw: bytes | None) -> str | None:
    """Format an ID from a nullable column."""
    return None if raw is None else to_text(prefix, bytes(raw))


def item_result(delivery: bytes | None, state: str, reason: str | None, at: int | None) -> dict[str, Any]:
    """Return the fields of a ``ReplayItem`` that every kind of plan stores alike."""
    return {"delivery": format_id("dlv", delivery), "state": state, "why": reason, "at": at}


def invalid_cursor() -> InvalidInput:
    """Build the error for a cursor that does not belong to a plan's items."""
    return InvalidInput("invalid cursor for this replay", param="after", hint="pass the previous page's next value")


def already_planned(noun: str) -> Conflict:
    """Build the error for items that another replay has planned since the preview."""
    hint = "preview the selection again; to find the other replay, run: redrive replay list"
    return Conflict(f"some of the selected {noun} are now in another replay", param="selection", hint=hint)
