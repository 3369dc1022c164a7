"""Plans that publish copies of imported messages: resends, and replays to another queue."""

from collections.abc import Iterable, Sequence
from typing import Any

from redrive.domain.message_copy import ConfiguredQueue
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.stats.replay_scan import ReleaseCandidate
from redrive.ledger.tables import resends
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tx import Tx
from redrive.operations.replays import copy_plans, copy_release
from redrive.operations.replays.copy_plans import CopyPlanPreview, FindQueues
from redrive.operations.replays.kinds.base import (
    DiffCounts,
    ItemPage,
    PlanKind,
    item_result,
)
from redrive.operations.replays.preview import PlanPreview, Selection, check_names
from redrive.operations.replays.resend import Resend


class CopyKind(PlanKind[Selection | Resend, CopyPlanPreview]):
    """Each item is an imported message and the queue that gets its copy."""

    def preview(
        self, ledger: Ledger, selection: Selection | Resend, queues: FindQueues, actor: str, *, unpaused: bool
    ) -> CopyPlanPreview:
        if isinstance(selection, Resend):
            return copy_plans.preview_resend(ledger, selection, actor, unpaused=unpaused)
        preview = copy_plans.preview_move(ledger, selection, queues(), actor, unpaused=unpaused)
        if not preview.left_out and not preview.selected:
            ledger.read_sync(lambda tx: check_names(tx, selection, actor))
        return preview

    def accepts(self, selection: Selection | Resend, preview: PlanPreview) -> bool:
        if isinstance(selection, Resend):
            matches = preview.to is None
        else:
            matches = preview.to is not None and selection.allows(preview)
        return matches and isinstance(preview, CopyPlanPreview)

    def stored_selection(self, selection: Selection | Resend) -> dict[str, Any]:
        """Return the stored form, in which the key ``copies`` replaces ``resend``."""
        return {name: value for name, value in selection.as_dict().items() if name != "resend"} | {"copies": True}

    def store(self, tx: Tx, now: int, *, number: int, preview: CopyPlanPreview, chunk: slice) -> None:
        resends.store_items(tx, number, preview.copies[chunk], after=chunk.start)

    def finish(self, tx: Tx, now: int, number: int, preview: CopyPlanPreview, target: ConfiguredQueue | None) -> None:
        copy_plans.finish_plan(tx, now, number, preview, target)

    def items(self, tx: Tx, view: ReplayView, anchor_id: str, offset: int, limit: int) -> ItemPage:
        rows = tx.rows(sql("resend_items"), (view.number, offset, limit))
        items = [
            dict(item_result(*result), in_doubt=True, original=original, tenant=tenant)
            for tenant, _, original, *result in rows
        ]
        return items, f".{offset + limit}" if offset + limit < view.selected else None

    def diff(self, ledger: Ledger, view: ReplayView, queues: FindQueues, actor: str) -> DiffCounts:
        return copy_plans.diff_plan(ledger, view, queues(), actor)

    def matches_digest(self, tx: Tx, view: ReplayView) -> bool:
        return copy_plans.digest(copy for copy, _ in resends.planned_items(tx, view)) == view.digest

    def release(
        self, tx: Tx, now: int, ledger: Ledger | None, view: ReplayView, rows: Sequence[ReleaseCandidate]
    ) -> int:
        assert ledger is not None
        return copy_release.release(tx, now, ledger, view, rows)

    def settle(self, tx: Tx, now: int, view: ReplayView, positions: Iterable[int]) -> None:
        copy_release.close_originals(tx, now, view, positions)
