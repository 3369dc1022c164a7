"""The dead letters of a selection: their preview, and changes to them in audited batches."""

import json
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import batched, zip_longest
from typing import Any, Final

from redrive.access import lookup
from redrive.domain.delivery import DeadLetterState
from redrive.domain.identity import to_text
from redrive.domain.selectors import without_none
from redrive.errors import NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.records import Record
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.audit_tenants import tenant_of_deliveries
from redrive.ledger.tables.replay_plans import lock_dead_letters
from redrive.ledger.tx import Tx, int_array
from redrive.operations.replays.preview import (
    Selection,
    non_dead_deliveries,
    restrict_selection,
    selected_pages,
    selection_digest,
)

_BATCH_SIZE: Final = 500
"""Number of dead letters changed per transaction."""


@dataclass(frozen=True, slots=True)
class DiscardPreview(Record):
    """A preview of the dead letters that a discard would close."""

    count: int
    digest: str
    """Hash of the selected dead letters, used to detect a change in the selection."""
    numbers: tuple[int, ...] = ()
    """Internal dead letter numbers, newest first. The REST API does not return them."""
    needs_approval: bool = False
    """Whether ``count`` exceeds the ``approve_discard_over`` rule."""
    approver: str | None = None
    """The user whose approval of exactly these dead letters is still valid."""
    tenants: Mapping[str, int] = field(default_factory=dict, hash=False)
    """``count`` by tenant."""
    deliveries: tuple[str, ...] = field(default=(), repr=False)
    """The delivery ID for each of ``numbers``. The REST API does not return them."""
    event_types: Mapping[str, int] = field(default_factory=dict, hash=False)
    """``count`` by event type, without the jobs that have none."""
    checkpoints: int = 0
    """Number of the jobs that have saved a checkpoint."""

    def as_dict(self) -> dict[str, Any]:
        """Return a JSON-serializable dictionary, without ``numbers`` and ``deliveries``."""
        return {name: value for name, value in Record.as_dict(self).items() if name not in ("numbers", "deliveries")}


@dataclass(frozen=True, slots=True)
class SeenDeadLetters:
    """The part of a preview that an approval or an acknowledgement confirms.

    Attributes:
        digest: The preview's digest. The request fails with a conflict if the selection has changed.
    """

    digest: str


def preview_selected(tx: Tx, selection: Selection, actor: str) -> DiscardPreview:
    """Count and identify the open dead letters of a selection, within the actor's scope."""
    selection, tenants, event_types = restrict_selection(tx, selection, actor), Counter[str](), Counter[str]()
    numbers_by_seq: dict[int, int] = {}
    digest_entries: list[tuple[str, int, bool]] = []
    checkpoints = 0
    for page in selected_pages(tx, selection, actor):
        if job_seqs := [seq for seq, dead_letter in page if not dead_letter.event_type]:
            checkpoints += tx.rows(sql("checkpoint_count"), (int_array(tx, job_seqs),))[0][0]
        event_types.update(dead_letter.event_type for _, dead_letter in page if dead_letter.event_type)
        for seq, dead_letter in page:
            tenants[dead_letter.tenant] += 1
            numbers_by_seq[seq] = dead_letter.number
            digest_entries.append((dead_letter.delivery, dead_letter.generation, dead_letter.ambiguous))
    if selection.deliveries and not numbers_by_seq:
        reason_counts = Counter(
            reason.value.replace("_", " ") for reason, _ in non_dead_deliveries(tx, selection, numbers_by_seq)
        )
        raise NotFound(
            "no listed delivery is a dead letter: "
            f"{', '.join(f'{count:,} {label}' for label, count in reason_counts.items())}",
            param="id",
            hint="to see a delivery's history, run: redrive show ID",
        )
    if not numbers_by_seq:
        lookup.check_names(tx, actor, selection.filter)
    delivery_ids = tuple(delivery_id for delivery_id, _, _ in digest_entries)
    return DiscardPreview(
        len(numbers_by_seq),
        selection_digest(digest_entries),
        tuple(numbers_by_seq.values()),
        tenants=dict(tenants.most_common()),
        deliveries=delivery_ids,
        event_types=dict(event_types.most_common()),
        checkpoints=checkpoints,
    )


def dead_between(selection: Selection, since: int | None, until: int | None) -> Selection:
    """Narrow a selection to the dead letters created from ``since`` and before ``until``. None is unbounded."""
    filters = selection.filter
    dead_since = max((at for at in (since, filters.dead_since) if at is not None), default=None)
    dead_until = min((at for at in (until, filters.dead_until) if at is not None), default=None)
    return replace(selection, filter=filters.replace(**without_none(dead_since=dead_since, dead_until=dead_until)))


def change_audited(
    ledger: Ledger,
    action: str,
    change: Callable[[Tx, int, Sequence[int]], int],
    selection: Selection,
    current: DiscardPreview,
    seen: DiscardPreview | None,
    *,
    actor: str,
    reason: str,
) -> int:
    """Apply ``change(tx, now, numbers)`` to the dead letters of both previews, in audited batches."""
    listed_ids = selection.deliveries or ()
    target = listed_ids[0] if len(listed_ids) == 1 else "dead letters"
    # A failover can give a number to another dead letter, so each number is paired with its delivery ID.
    dead_letters = set(zip(current.numbers, current.deliveries, strict=True))
    if seen is not None:
        # Keep only the previewed dead letters. If the preview has no delivery IDs (None), the number must suffice.
        previewed = dict(zip_longest(seen.numbers, seen.deliveries))
        dead_letters = {
            (number, delivery_id)
            for number, delivery_id in dead_letters
            if previewed.get(number, "") in (delivery_id, None)
        }
    sorted_numbers = sorted(number for number, _ in dead_letters)

    def change_batch(tx: Tx, now: int, part: Sequence[int]) -> int:
        unchanged = [
            row
            for row in lock_dead_letters(tx, part)
            if (row.letter, to_text("dlv", bytes(row.delivery_id))) in dead_letters
            and row.letter_state == DeadLetterState.OPEN
        ]
        count = change(tx, now, [row.letter for row in unchanged])
        if count:
            ids = [to_text("dlv", bytes(row.delivery_id)) for row in unchanged]
            closed = {} if action == "dead.acknowledged" else {"deliveries": ids}
            after = json.dumps({"dead_letters": count, "asked": selection.as_dict(), **closed})
            tenant = tenant_of_deliveries(tx, (row.seq for row in unchanged))
            append_audit(tx, now, actor, action, target, reason, None, after, tenant=tenant)
        return count

    batches = batched(sorted_numbers, _BATCH_SIZE)
    return sum(ledger.transact_sync(partial(change_batch, part=part), "operator") for part in batches)
