"""Determine in bulk whether deliveries may have taken effect, using the rules in :mod:`redrive.domain.effect`."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from itertools import groupby
from operator import itemgetter
from typing import Final, NamedTuple, TypeVar

from redrive.domain.effect import Ambiguity, Effect, Tried, Verdict, ambiguity_of, judge
from redrive.domain.outcome import SUCCESS, Flag
from redrive.ledger.records import AttemptView, DeadLetterView, DeliveryView, TimelineEntry
from redrive.ledger.statements import sql
from redrive.ledger.tables import idempotent_handlers
from redrive.ledger.tx import Row, Tx

View = TypeVar("View", DeliveryView, DeadLetterView)
CONFIRMED: Final = "confirmed"
IMPORTED: Final = "imported"
"""Transition kind of a dead letter that was imported from a broker."""
REPORTS: Final = (*(f"{when}_{kind}" for when in ("late", "evidence") for kind in sorted(SUCCESS)), CONFIRMED)
"""Transition kinds that record a success after the lease ended, reported by the worker or confirmed by an operator."""
_DERIVED: Final = ("effect", "ambiguous", "ambiguity", "last_status", "last_error", "last_location")


class Judgement(NamedTuple):
    """A delivery's attempts (rows of ``tried``), and whether it took effect."""

    rows: list[Row]
    verdict: Verdict
    imported: bool

    def ambiguity(self, first_worker: int | None) -> Ambiguity | None:
        """Return why the verdict is in doubt, given the first worker that declared the handler idempotent."""
        if self.verdict is not Verdict.IN_DOUBT:
            return None
        tried = (
            Tried._make((*row[1:7], first_worker is not None and (row[9] or 0) >= first_worker)) for row in self.rows
        )
        return ambiguity_of(tried, imported=self.imported)


def verdicts(tx: Tx, seqs: Sequence[int]) -> dict[int, Judgement]:
    """Determine whether each delivery took effect, by seq."""
    wanted = (json.dumps(seqs),)
    tried = {seq: list(rows) for seq, rows in groupby(tx.rows(sql("tried"), wanted), itemgetter(0))}
    noted = tx.rows(sql("reported_late"), wanted)
    reported = {seq for seq, kind in noted if kind in REPORTS}
    imported = {seq for seq, kind in noted if kind == IMPORTED}
    return {
        seq: Judgement(
            rows,
            judge((Tried(*row[1:7]) for row in rows), reported=seq in reported, imported=seq in imported).verdict,
            seq in imported,
        )
        for seq, rows in ((seq, tried.get(seq, [])) for seq in seqs)
    }


def judged(tx: Tx, found: Sequence[tuple[int, View]]) -> list[View]:
    """Fill in the fields that derive from a delivery's attempts, in place, given (seq, view) pairs."""
    if not found:
        return []
    known_of = verdicts(tx, [seq for seq, _ in found])
    first_workers = idempotent_handlers.first_workers(tx)
    views = []
    for seq, view in found:
        rows, verdict, _ = known_of[seq]
        category = view.last_category if isinstance(view, DeliveryView) else view.category
        last = next((row for row in reversed(rows) if row[1] <= view.generation), None)
        # A different category means that the delivery was deferred after its last attempt.
        result = last[6:9] if last is not None and last[4] == category else (None, None, None)
        known = (
            verdict,
            verdict is Verdict.IN_DOUBT,
            known_of[seq].ambiguity(first_workers.get(view.handler)),
            *result,
        )
        for name, value in zip(_DERIVED, known, strict=True):
            object.__setattr__(view, name, value)  # the view is not shared yet, and copying would dominate the cost
        views.append(view)
    return views


def effect_of(attempts: Iterable[AttemptView], entries: Iterable[TimelineEntry]) -> Effect:
    """Determine from a delivery's attempts and timeline whether it may have taken effect."""
    tried = [
        Tried(a.generation, a.number, a.outcome, a.category, sum(Flag[word.upper()] for word in a.flags), a.status)
        for a in attempts
    ]
    kinds = {entry.kind for entry in entries}
    return judge(tried, reported=not kinds.isdisjoint(REPORTS), imported=IMPORTED in kinds)
