"""Plans that publish copies of imported messages: resends, and replays to another queue."""

from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import batched
from typing import Any, Final

from redrive.domain.message_copy import ConfiguredQueue
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.stats.replay_scan import ReleaseCandidate
from redrive.ledger.tables import message_copies, replay_plans, resends
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tx import Tx
from redrive.operations.replays import copy_plans, copy_release
from redrive.operations.replays.copy_plans import CopyPlanPreview, FindQueues
from redrive.operations.replays.copy_release import find_skip_reason
from redrive.operations.replays.kinds.base import (
    DiffCounts,
    ItemPage,
    PlanKind,
    already_planned,
    item_result,
)
from redrive.operations.replays.preview import PlanPreview, Selection
from redrive.operations.replays.resend import Resend

_PAGE_SIZE: Final = 1000


class CopyKind(PlanKind[Selection | Resend, CopyPlanPreview]):
    """Each item is an imported message and the queue that gets its copy."""

    def preview(
        self, ledger: Ledger, selection: Selection | Resend, queues: FindQueues, actor: str, *, unpaused: bool
    ) -> CopyPlanPreview:
        if isinstance(selection, Resend):
            return copy_plans.preview_resend(ledger, selection, actor, unpaused=unpaused)
        return copy_plans.preview_move(ledger, selection, queues(), actor, unpaused=unpaused)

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
        """Check that no other plan has taken the messages since the preview, and have workers watch ``target``."""
        taken = not message_copies.claimed(tx, now, number).isdisjoint(copy.original for copy in preview.copies)
        pages = batched([seq for _, seq, _ in preview.letters], _PAGE_SIZE)
        if taken or any(replay_plans.other_replays(tx, now, number, page) for page in pages):
            raise already_planned("messages")
        if target is not None:
            tx.run(sql("copy_target_add"), (target.name, target.queue, int(target.idempotent), now))

    def items(self, tx: Tx, view: ReplayView, anchor_id: str, offset: int, limit: int) -> ItemPage:
        rows = tx.rows(sql("resend_items"), (view.number, offset, limit))
        items = [
            dict(item_result(*result), in_doubt=True, original=original, tenant=tenant)
            for tenant, _, original, *result in rows
        ]
        return items, f".{offset + limit}" if offset + limit < view.selected else None

    def diff(self, ledger: Ledger, view: ReplayView, queues: FindQueues, actor: str) -> DiffCounts:
        def query(tx: Tx) -> tuple[set[str], Counter[str]]:
            states = {item.original or "": state for item, state in resends.planned_items(tx, view)}
            pending = (original for original, state in states.items() if state == "to_go")
            reasons = (find_skip_reason(view, message_copies.find_original(tx, original)) for original in pending)
            return set(states), Counter(reason for reason in reasons if reason is not None)

        planned, skipped = ledger.read_sync(query)
        selection = Selection.of(view.selection, ())
        if selection is None or selection.to not in queues():
            return dict(skipped), {}, 0
        current = copy_plans.preview_move(ledger, selection, queues(), actor, view.number)
        return dict(skipped), current.left_out, sum(copy.original not in planned for copy in current.copies)

    def matches_digest(self, tx: Tx, view: ReplayView) -> bool:
        return copy_plans.digest(copy for copy, _ in resends.planned_items(tx, view)) == view.digest

    def release(self, tx: Tx, now: int, ledger: Ledger, view: ReplayView, rows: Sequence[ReleaseCandidate]) -> int:
        return copy_release.release(tx, now, ledger, view, rows)

    def settle(self, tx: Tx, now: int, view: ReplayView, positions: Iterable[int]) -> None:
        copy_release.close_originals(tx, now, view, positions)
