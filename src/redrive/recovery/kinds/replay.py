"""Replays: plans that requeue dead letters under their original delivery IDs."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Sequence
from typing import Final

from redrive.domain.delivery import DeadLetterState, Disposition
from redrive.domain.handlers import QUEUE_PREFIX
from redrive.domain.identity import to_text
from redrive.domain.recovery import ExclusionReason
from redrive.domain.release import ReplayState
from redrive.errors import Conflict, InvalidInput, NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.dead_letters import requeue
from redrive.ledger.queries import timeline
from redrive.ledger.statements import sql
from redrive.ledger.stats.replays import ReleaseCandidate
from redrive.ledger.tables import destinations, message_copies, redrives
from redrive.ledger.tables.redrives import DeadLetterStatus, RedriveView
from redrive.ledger.tx import Tx, int_array
from redrive.recovery.copy_plans import CopyPlanPreview, FindQueues
from redrive.recovery.kinds.base import (
    DiffCounts,
    ItemPage,
    PlanKind,
    format_id,
    invalid_cursor,
    item_result,
)
from redrive.recovery.preview import PlanPreview, Selection, build_preview, check_names, selection_digest
from redrive.recovery.resend import Resend, ResendPlanPreview
from redrive.recovery.sequence_order import in_sequence_order

_PAGE_SIZE: Final = 2000


class ReplayKind(PlanKind[Selection, PlanPreview]):
    """Each item is a dead letter, whose delivery starts a new generation."""

    def preview(
        self, ledger: Ledger, selection: Selection, queues: FindQueues, actor: str, *, unpaused: bool
    ) -> PlanPreview:
        preview = build_preview(ledger, selection, actor, unpaused=unpaused)
        if not preview.left_out and not preview.selected:
            ledger.read_sync(lambda tx: check_names(tx, selection, actor))
        return preview

    def accepts(self, selection: Selection | Resend, preview: PlanPreview) -> bool:
        has_copies = isinstance(preview, ResendPlanPreview | CopyPlanPreview)
        return not has_copies and preview.to is None and has_same_options(selection, preview)

    def store(self, tx: Tx, now: int, *, number: int, preview: PlanPreview, chunk: slice) -> None:
        letters = preview.letters[chunk]
        if redrives.other_replays(tx, now, number, (seq for _, seq, _ in letters)):  # planned since the preview
            raise Conflict(
                "some of the selected deliveries are now in another replay",
                param="selection",
                hint="preview the selection again; to find the other replay, run: redrive replay list",
            )
        items = json.dumps([(dead_letter, seq, int(in_doubt)) for dead_letter, seq, in_doubt in letters])
        tx.run(sql("redrive_items_insert"), (number, items))

    def items(self, tx: Tx, view: RedriveView, anchor_id: str, offset: int, limit: int) -> ItemPage:
        rows = tx.rows(
            sql("redrive_items"), (view.number, _cursor_dead_letter(tx, view.number, anchor_id), offset, limit + 1)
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

    def diff(self, ledger: Ledger, view: RedriveView, queues: FindQueues, actor: str) -> DiffCounts:
        planned_letters: set[tuple[int, int]] = set()
        ineligible_counts: Counter[str] = Counter()
        delivery_ids: list[str] = []

        def read_plan(tx: Tx) -> None:
            for collection in (planned_letters, ineligible_counts, delivery_ids):
                collection.clear()
            for items in redrives.planned_items(tx, view.number, _PAGE_SIZE):
                planned_letters.update((item.letter, item.seq) for item in items)
                pending = [(item.letter, item.seq) for item in items if item.state == "to_go"]
                states_by_item = {
                    (state.letter, state.seq): state
                    for state in redrives.dead_letter_states(tx, [dead_letter for dead_letter, _ in pending])
                }
                states = [states_by_item.get(item) for item in pending]
                ineligible_counts.update(reason for state in states if (reason := find_skip_reason(state)) is not None)
                if "deliveries" in view.selection:
                    eligible = [state for state in states if state is not None and find_skip_reason(state) is None]
                    delivery_ids.extend(to_text("dlv", bytes(state.delivery_id)) for state in eligible)

        ledger.read_sync(read_plan)
        selection = Selection.of(view.selection, delivery_ids)
        if selection is None:
            return dict(ineligible_counts), {}, 0
        current_preview = build_preview(ledger, selection, actor, view.number)
        new_count = sum((dead_letter, seq) not in planned_letters for dead_letter, seq, _ in current_preview.letters)
        return dict(ineligible_counts), current_preview.left_out, new_count

    def matches_digest(self, tx: Tx, view: RedriveView) -> bool:
        """Return whether the plan's items still match its digest.

        Return True if ledger retention has deleted an item, since the digest cannot be recomputed. This is safe because
        triggers prevent changes to items, and the missing item is skipped.
        """
        digest_entries: list[tuple[str, int, bool]] = []
        for items in redrives.planned_items(tx, view.number, 10_000):
            for item in items:
                if item.delivery_id is None or item.generation is None:
                    return True
                digest_entries.append((to_text("dlv", bytes(item.delivery_id)), item.generation, bool(item.in_doubt)))
        return selection_digest(digest_entries[::-1]) == view.digest

    def order(
        self, tx: Tx, view: RedriveView, rows: Sequence[ReleaseCandidate]
    ) -> tuple[Sequence[ReleaseCandidate], int | None]:
        return in_sequence_order(tx, view.number, rows)

    def release(
        self, tx: Tx, now: int, ledger: Ledger | None, view: RedriveView, rows: Sequence[ReleaseCandidate]
    ) -> int:
        """Requeue each dead letter that can still be replayed, with a new retry budget, and return the count."""
        states_by_item = {
            (letter_state.letter, letter_state.seq): letter_state
            for letter_state in redrives.lock_dead_letters(tx, [row.number for row in rows])
        }
        # A halted replay keeps its claim on unsent deliveries. Between two running replays, the older one wins.
        claimed_seqs = {
            seq
            for seq, other_number, state in redrives.other_replays(tx, now, view.number, [row.seq for row in rows])
            if state == ReplayState.HALTED or (state == ReplayState.RELEASING and other_number < view.number)
        }
        if any(row.handler.startswith(QUEUE_PREFIX) for row in rows) and (copied := message_copies.in_flight(tx)):
            claimed_seqs |= {
                status.seq for status in states_by_item.values() if to_text("dlv", bytes(status.delivery_id)) in copied
            }
        destination_rows = (destinations.find(tx, destination) for destination in {row.destination for row in rows})
        removed_ids = {
            destination_row.destination_id
            for destination_row in destination_rows
            if destination_row is not None and destination_row.removed
        }
        letters_by_reason: dict[str | None, list[int]] = {}
        eligible: list[DeadLetterStatus] = []
        for letter_number, seq, was_in_doubt, _, destination, *_ in rows:
            dead_letter = states_by_item.get((letter_number, seq))
            skip_reason = find_skip_reason(dead_letter) or (
                ExclusionReason.ELSEWHERE.value if seq in claimed_seqs else None
            )
            if destination in removed_ids:
                skip_reason = ExclusionReason.DESTINATION_REMOVED.value
            letters_by_reason.setdefault(skip_reason, []).append(letter_number)
            if skip_reason is None and dead_letter is not None:
                eligible.append(dead_letter._replace(ambiguous=dead_letter.ambiguous or was_in_doubt))
        requeue(tx, now, eligible, view.attempts, view.number)
        at = max(now, view.decided_at or 0)  # this transaction may be older than the resume that it waited for
        for skip_reason, letter_numbers in letters_by_reason.items():
            state = "under_way" if skip_reason is None else "skipped"
            tx.run(sql("redrive_items_set"), (view.number, int_array(tx, letter_numbers), state, skip_reason, at))
        return len(eligible)


def has_same_options(selection: Selection | Resend, preview: PlanPreview) -> bool:
    """Return whether a selection is of dead letters, and has the options with which a preview was made."""
    return (
        isinstance(selection, Selection)
        and preview.to == selection.to
        and (selection.include_retryable or not preview.retryable)
    )


def find_skip_reason(standing: DeadLetterStatus | None) -> str | None:
    """Return the reason to skip a planned dead letter, or None if it can be replayed.

    ``standing`` is None if ledger retention has deleted the dead letter.
    """
    if standing is None:
        return "purged"
    if standing.succeeded_late or standing.disposition in (Disposition.DELIVERED, Disposition.NO_OP):
        return "took_effect"
    if standing.letter_state == DeadLetterState.REDRIVEN:
        return "brought_back"
    if standing.disposition != Disposition.DEAD:
        return Disposition(standing.disposition).label
    return None if standing.letter_state == DeadLetterState.OPEN else "closed"


def _cursor_dead_letter(tx: Tx, number: int, delivery: str) -> int:
    """Convert the delivery ID in a pagination cursor to its dead letter's number, or return 0 for the first page."""
    if not delivery:
        return 0
    try:
        rows = tx.rows(sql("redrive_item_of"), (number, timeline.resolve_seq(tx, delivery)))
    except (InvalidInput, NotFound):
        rows = []
    if not rows:
        raise invalid_cursor()
    return int(rows[0][0])
