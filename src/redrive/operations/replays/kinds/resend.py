"""Resends and backfills: plans that create new deliveries of stored events."""

from collections.abc import Sequence

from redrive.domain.message_copy import ConfiguredQueue
from redrive.errors import Conflict
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.stats.replay_scan import ReleaseCandidate
from redrive.ledger.tables import resends
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tx import Tx
from redrive.operations.replays import resend
from redrive.operations.replays.copy_plans import FindQueues
from redrive.operations.replays.kinds.base import (
    DiffCounts,
    ItemPage,
    PlanKind,
    item_result,
)
from redrive.operations.replays.preview import PlanPreview, Selection
from redrive.operations.replays.resend import Resend, ResendPlanPreview


class ResendKind(PlanKind[Resend, ResendPlanPreview]):
    """Each item is an event and the destination that gets it."""

    def preview(
        self, ledger: Ledger, selection: Resend, queues: FindQueues, actor: str, *, unpaused: bool
    ) -> ResendPlanPreview:
        now = ledger.estimate()
        return ledger.read_sync(lambda tx: resend.build_preview(tx, now, selection, actor, unpaused=unpaused))

    def accepts(self, selection: Selection | Resend, preview: PlanPreview) -> bool:
        return isinstance(selection, Resend) and isinstance(preview, ResendPlanPreview)

    def store(self, tx: Tx, now: int, *, number: int, preview: ResendPlanPreview, chunk: slice) -> None:
        resends.store_items(tx, number, preview.copies[chunk], after=chunk.start)

    def finish(self, tx: Tx, now: int, number: int, preview: ResendPlanPreview, target: ConfiguredQueue | None) -> None:
        """Refuse events that another resend has planned since the preview. A backfill skips them when it runs."""
        tx.rows(sql("audit_lock"))  # a concurrent plan holds this lock until it commits
        planned = set(map(tuple, tx.rows(sql("resend_planned"), (number, now))))
        if any(copy.original and (copy.event, copy.destination) in planned for copy in preview.copies):
            hint = "to find the other resend, run: redrive replay list"
            raise Conflict("some of the selected events are now in another resend", param="selection", hint=hint)

    def items(self, tx: Tx, view: ReplayView, anchor_id: str, offset: int, limit: int) -> ItemPage:
        rows, items = tx.rows(sql("resend_items"), (view.number, offset, limit)), []
        for event, destination, original, *result in rows:
            tenant, event_id = resends.origin(tx, event, destination)
            items.append(
                dict(
                    item_result(*result),
                    in_doubt=False,
                    event=event,
                    original=original,
                    tenant=tenant,
                    event_id=event_id,
                )
            )
        return items, f".{offset + limit}" if offset + limit < view.selected else None

    def diff(self, ledger: Ledger, view: ReplayView, queues: FindQueues, actor: str) -> DiffCounts:
        now = ledger.estimate()
        return ledger.read_sync(lambda tx: resend.diff_plan(tx, now, view, actor))

    def matches_digest(self, tx: Tx, view: ReplayView) -> bool:
        return resend.digest(copy for copy, _ in resends.planned_items(tx, view)) == view.digest

    def release(self, tx: Tx, now: int, ledger: Ledger, view: ReplayView, rows: Sequence[ReleaseCandidate]) -> int:
        return resend.release(tx, now, view, rows)
