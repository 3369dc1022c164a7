"""Replays: plans that requeue dead letters under their original delivery IDs."""

import json
from collections import Counter
from collections.abc import Sequence
from typing import Final

from redrive.domain.handlers import QUEUE_PREFIX
from redrive.domain.identity import to_text
from redrive.domain.recovery import ExclusionReason
from redrive.errors import InvalidInput, NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.dead_letters import requeue
from redrive.ledger.lifecycle.eligibility import find_skip_reason, find_withdrawn, skip_reasons
from redrive.ledger.lifecycle.task_letters import close_duplicates, lock_queues
from redrive.ledger.queries import timeline
from redrive.ledger.statements import sql
from redrive.ledger.stats.replay_scan import ReleaseCandidate
from redrive.ledger.tables import replay_plans
from redrive.ledger.tables.replay_plans import DeadLetterStatus, ReplayView
from redrive.ledger.tx import Tx, int_array
from redrive.operations.replays.copy_plans import CopyPlanPreview, FindQueues
from redrive.operations.replays.kinds.base import (
    DiffCounts,
    ItemPage,
    PlanKind,
    already_planned,
    format_id,
    invalid_cursor,
    item_result,
)
from redrive.operations.replays.preview import PlanPreview, Selection, build_preview, selection_digest
from redrive.operations.replays.resend import Resend, ResendPlanPreview

_PAGE_SIZE: Final = 2000


class ReplayKind(PlanKind[Selection, PlanPreview]):
    """Each item is a dead letter, whose delivery starts a new generation."""

    def preview(
        self, ledger: Ledger, selection: Selection, queues: FindQueues, actor: str, *, unpaused: bool
    ) -> PlanPreview:
        return build_preview(ledger, selection, actor, unpaused=unpaused)

    def accepts(self, selection: Selection | Resend, preview: PlanPreview) -> bool:
        has_copies = isinstance(preview, ResendPlanPreview | CopyPlanPreview)
        return not has_copies and preview.to is None and isinstance(selection, Selection) and selection.allows(preview)

    def store(self, tx: Tx, now: int, *, number: int, preview: PlanPreview, chunk: slice) -> None:
        letters = preview.letters[chunk]
        if replay_plans.other_replays(tx, now, number, (seq for _, seq, _ in letters)):  # planned since the preview
            raise already_planned("deliveries")
        items = json.dumps([(dead_letter, seq, int(in_doubt)) for dead_letter, seq, in_doubt in letters])
        tx.run(sql("replay_items_insert"), (number, items))

    def items(self, tx: Tx, view: ReplayView, anchor_id: str, offset: int, limit: int) -> ItemPage:
        rows = tx.rows(
            sql("replay_items"), (view.number, _cursor_dead_letter(tx, view.number, anchor_id), offset, limit + 1)
        )
        items = [
            dict(
                item_result(*result),
                in_doubt=bool(in_doubt),
                event=format_id("evt", event),
                tenant=tenant,
                event_id=event_id,
            )
            for *result, in_doubt, event, tenant, event_id in rows[:limit]
        ]
        if len(rows) <= limit:
            return items, None
        # Dead letter numbers are global and would reveal other tenants' volume. The cursor therefore holds the ID of
        # the last delivery that still exists and the number of deleted items after it.
        for from_end, item in enumerate(reversed(items)):
            if item["delivery"] is not None:
                return items, f"{item['delivery']}.{from_end}"
        return items, f"{anchor_id}.{offset + limit}"

    def diff(self, ledger: Ledger, view: ReplayView, queues: FindQueues, actor: str) -> DiffCounts:
        def read_plan(tx: Tx) -> tuple[set[tuple[int, int]], Counter[str], list[str]]:
            planned_letters, ineligible_counts, delivery_ids = set[tuple[int, int]](), Counter[str](), list[str]()
            for items in replay_plans.planned_items(tx, view.number, _PAGE_SIZE):
                planned_letters.update((item.letter, item.seq) for item in items)
                pending = [(item.letter, item.seq) for item in items if item.state == "to_go"]
                states_by_item = {
                    (state.letter, state.seq): state
                    for state in replay_plans.dead_letter_states(tx, [dead_letter for dead_letter, _ in pending])
                }
                withdrawn = find_withdrawn(tx, [seq for _, seq in pending])
                ineligible_counts.update(reason.value for reason in withdrawn.values())
                states = [states_by_item.get((letter, seq)) for letter, seq in pending if seq not in withdrawn]
                ineligible_counts.update(reason for state in states if (reason := find_skip_reason(state)) is not None)
                if "deliveries" in view.selection:
                    eligible = [state for state in states if state is not None and find_skip_reason(state) is None]
                    delivery_ids.extend(to_text("dlv", bytes(state.delivery_id)) for state in eligible)
            return planned_letters, ineligible_counts, delivery_ids

        planned_letters, ineligible_counts, delivery_ids = ledger.read_sync(read_plan)
        selection = Selection.of(view.selection, delivery_ids)
        if selection is None:
            return dict(ineligible_counts), {}, 0
        current_preview = build_preview(ledger, selection, actor, view.number)
        new_count = sum((dead_letter, seq) not in planned_letters for dead_letter, seq, _ in current_preview.letters)
        return dict(ineligible_counts), current_preview.left_out, new_count

    def matches_digest(self, tx: Tx, view: ReplayView) -> bool:
        """Return whether the plan's items still match its digest.

        Return True if ledger retention has deleted an item, since the digest cannot be recomputed. This is safe because
        triggers prevent changes to items, and the missing item is skipped.
        """
        digest_entries: list[tuple[str, int, bool]] = []
        for items in replay_plans.planned_items(tx, view.number, 10_000):
            for item in items:
                if item.delivery_id is None or item.generation is None:
                    return True
                digest_entries.append((to_text("dlv", bytes(item.delivery_id)), item.generation, bool(item.in_doubt)))
        return selection_digest(digest_entries[::-1]) == view.digest

    def release(self, tx: Tx, now: int, ledger: Ledger, view: ReplayView, rows: Sequence[ReleaseCandidate]) -> int:
        """Requeue each dead letter that can still be replayed, with a new retry budget, and return the count."""
        planned = {(row.number, row.seq) for row in rows}
        messages = [row for row in rows if row.handler.startswith(QUEUE_PREFIX)]
        lock_queues(tx, (row.destination for row in messages))
        locked = replay_plans.lock_dead_letters(tx, [row.number for row in rows])
        statuses = {status.seq: status for status in locked if (status.letter, status.seq) in planned}
        reasons = skip_reasons(tx, now, list(statuses.values()), view.number, by_id="deliveries" in view.selection)
        duplicates = close_duplicates(tx, now, [row.seq for row in messages if row.seq not in reasons])
        reasons |= dict.fromkeys(duplicates, ExclusionReason.DUPLICATE.value)
        letters_by_reason: dict[str | None, list[int]] = {}
        eligible: list[DeadLetterStatus] = []
        for row in rows:
            dead_letter = statuses.get(row.seq)
            skip_reason = reasons.get(row.seq) if dead_letter else find_skip_reason(None)
            letters_by_reason.setdefault(skip_reason, []).append(row.number)
            if skip_reason is None and dead_letter is not None:
                eligible.append(dead_letter._replace(ambiguous=dead_letter.ambiguous or row.in_doubt))
        requeue(tx, now, eligible, view.attempts, view.number)
        at = max(now, view.decided_at or 0)  # this transaction may be older than the resume that it waited for
        for skip_reason, letter_numbers in letters_by_reason.items():
            state = "under_way" if skip_reason is None else "skipped"
            tx.run(sql("replay_items_set"), (view.number, int_array(tx, letter_numbers), state, skip_reason, at))
        return len(eligible)


def _cursor_dead_letter(tx: Tx, number: int, delivery: str) -> int:
    """Convert the delivery ID in a pagination cursor to its dead letter's number, or return 0 for the first page."""
    if not delivery:
        return 0
    try:
        rows = tx.rows(sql("replay_item_of"), (number, timeline.resolve_seq(tx, delivery)))
    except InvalidInput, NotFound:
        rows = []
    if not rows:
        raise invalid_cursor()
    return int(rows[0][0])
