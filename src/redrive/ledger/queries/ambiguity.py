"""Determine in bulk whether deliveries may have taken effect, using the rules in :mod:`redrive.domain.effect`."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from itertools import groupby
from operator import itemgetter
from typing import Final, TypeVar

from redrive.domain.effect import Effect, Tried, Verdict, judge
from redrive.domain.outcome import SUCCESS, Flag
from redrive.ledger.records import AttemptView, DeadLetterView, DeliveryView, TimelineEntry
from redrive.ledger.statements import sql
from redrive.ledger.tx import Row, Tx

View = TypeVar("View", DeliveryView, DeadLetterView)
CONFIRMED: Final = "confirmed"
IMPORTED: Final = "imported"
"""Transition kind of a dead letter that was imported from a broker."""
REPORTS: Final = (*(f"{when}_{kind}" for when in ("late", "evidence") for kind in sorted(SUCCESS)), CONFIRMED)
"""Transition kinds that record a success after the lease ended, reported by the worker or confirmed by an operator."""


def verdicts(tx: Tx, seqs: Sequence[int]) -> dict[int, tuple[list[Row], Verdict]]:
    """Return each delivery's attempts (rows of ``tried``) and the verdict on whether it took effect, by seq."""
    wanted = (json.dumps(seqs),)
    tried = {seq: list(rows) for seq, rows in groupby(tx.rows(sql("tried"), wanted), itemgetter(0))}
    noted = tx.rows(sql("reported_late"), wanted)
    reported = {seq for seq, kind in noted if kind in REPORTS}
    imported = {seq for seq, kind in noted if kind == IMPORTED}
    return {
        seq: (
            rows,
            judge((Tried(*row[1:7]) for row in rows), reported=seq in reported, imported=seq in imported).verdict,
        )
        for seq, rows in ((seq, tried.get(seq, [])) for seq in seqs)
    }


def judged(tx: Tx, found: Sequence[tuple[int, View]]) -> list[View]:
    """Fill in ``effect``, ``ambiguous``, ``last_error`` and ``last_status`` in place, given (seq, view) pairs."""
    if not found:
        return []
    known_of = verdicts(tx, [seq for seq, _ in found])
    views = []
    for seq, view in found:
        rows, verdict = known_of[seq]
        category = view.last_category if isinstance(view, DeliveryView) else view.category
        last = next((row for row in reversed(rows) if row[1] <= view.generation), None)
        # A different category means that the delivery was deferred after its last attempt.
        status, error = last[6:8] if last is not None and last[4] == category else (None, None)
        known = (verdict, verdict is Verdict.IN_DOUBT, error, status)
        for name, value in zip(("effect", "ambiguous", "last_error", "last_status"), known, strict=True):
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
