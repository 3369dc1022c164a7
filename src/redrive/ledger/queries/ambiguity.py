"""Determine in bulk whether deliveries may have taken effect, using the rules in :mod:`redrive.domain.effect`."""

import json
from collections.abc import Collection, Iterable, Sequence
from functools import cache
from itertools import groupby
from operator import itemgetter
from typing import Final, NamedTuple

from redrive.domain.effect import (
    Ambiguity,
    AttemptRecord,
    Effect,
    EffectVerdict,
    ambiguity_of,
    assess_effect,
    is_only_unavailable,
)
from redrive.domain.outcome import SUCCESS, Flag
from redrive.domain.recovery import RecoveryOption, ReplayEligibility, detects_duplicates, recovery_option
from redrive.ledger.records import AttemptView, DeadLetterView, DeliveryView, TimelineEntry
from redrive.ledger.statements import sql
from redrive.ledger.tables.policies import load_policy
from redrive.ledger.tx import Row, Tx, int_array

CONFIRMED: Final = "confirmed"
IMPORTED: Final = "imported"
"""Transition kind of a dead letter that was imported from a broker."""
LATE_SUCCESS_KINDS: Final = (
    *(f"{when}_{kind}" for when in ("late", "evidence") for kind in sorted(SUCCESS)),
    CONFIRMED,
)
"""Transition kinds that record a success after the lease ended, reported by the worker or confirmed by an operator."""
_DERIVED: Final = ("effect", "ambiguous", "ambiguity", "last_status", "last_error", "last_location")


class EffectAssessment(NamedTuple):
    """A delivery's attempts (rows of ``tried``), and whether it took effect."""

    rows: list[Row]
    verdict: EffectVerdict
    ambiguity: Ambiguity | None

    @property
    def attempts(self) -> list[AttemptRecord]:
        """The fields of the attempts that determine the effect."""
        return [AttemptRecord._make(row[1:8]) for row in self.rows]

    @property
    def ambiguous(self) -> bool:
        """Whether another attempt could duplicate an unconfirmed effect."""
        return self.ambiguity not in (None, Ambiguity.IDEMPOTENT)

    @property
    def needs_warning(self) -> bool:
        """Whether to warn before an automatic retry. Plain 503 responses and checkpoints need no warning."""
        if self.ambiguity is Ambiguity.ERROR_RESPONSE:
            return not is_only_unavailable(self.attempts)
        return self.ambiguous and self.ambiguity is not Ambiguity.CHECKPOINT


def assess_effects(tx: Tx, seqs: Sequence[int]) -> dict[int, EffectAssessment]:
    """Determine whether each delivery took effect, by seq."""
    params = (json.dumps(seqs),)
    attempts_by_seq = {seq: list(rows) for seq, rows in groupby(tx.rows(sql("tried"), params), itemgetter(0))}
    transitions = tx.rows(sql("reported_late"), params)
    reported_seqs = {seq for seq, kind in transitions if kind in LATE_SUCCESS_KINDS}
    imported_seqs = {seq for seq, kind in transitions if kind == IMPORTED}
    assessments = {}
    classify = cache(_classify)  # deliveries that failed in the same outage mostly have the same history
    for seq in seqs:
        rows = attempts_by_seq.get(seq, [])
        history = tuple(tuple(row[1:8]) for row in rows)
        assessments[seq] = EffectAssessment(rows, *classify(history, seq in reported_seqs, seq in imported_seqs))
    return assessments


def find_recovery_options(tx: Tx, seqs: Collection[int]) -> dict[int, RecoveryOption]:
    """Return, by seq, the option with which ``recover`` includes each dead letter."""
    options = dict.fromkeys(seqs, RecoveryOption.NONE)
    assessments = assess_effects(tx, list(options)) if options else {}
    in_doubt = [seq for seq, assessment in assessments.items() if assessment.ambiguity is not None]
    for seq, handler, version in tx.rows(sql("replay_policies"), (int_array(tx, in_doubt),)) if in_doubt else ():
        _, verdict, ambiguity = assessment = assessments[seq]
        recognised = detects_duplicates(handler, ambiguity)
        facts = ReplayEligibility(verdict, 0, recognised=recognised, ambiguity=ambiguity, attempts=assessment.attempts)
        options[seq] = recovery_option(facts, load_policy(tx, version))
    return options


def find_replay_option(tx: Tx, replay_number: int) -> RecoveryOption:
    """Return the option that the first of a replay's deliveries to fail again needs."""
    seqs = [seq for (seq,) in tx.rows(sql("replay_first_failed"), (replay_number,))]
    return next(iter(find_recovery_options(tx, seqs).values()), RecoveryOption.NONE)


def _classify(history: Sequence[Row], late_success: bool, imported: bool) -> tuple[EffectVerdict, Ambiguity | None]:
    """Return whether a delivery took effect, given its attempts, and if that is unknown, the reason.

    ``late_success`` means that a success was recorded after the lease ended. ``imported`` means that the delivery is a
    dead letter imported from a broker.
    """
    attempts = [AttemptRecord._make(row) for row in history]
    verdict = assess_effect(attempts, reported=late_success, imported=imported).verdict
    return verdict, ambiguity_of(attempts, imported=imported) if verdict is EffectVerdict.IN_DOUBT else None


def with_effects[View: (DeliveryView, DeadLetterView)](tx: Tx, found: Sequence[tuple[int, View]]) -> list[View]:
    """Fill in the fields that derive from a delivery's attempts, in place, given (seq, view) pairs."""
    if not found:
        return []
    assessments = assess_effects(tx, [seq for seq, _ in found])
    views = []
    for seq, view in found:
        rows, verdict, ambiguity = assessments[seq]
        category = view.last_category if isinstance(view, DeliveryView) else view.category
        status, error, location = _last_result(rows, view.generation, category)
        values = (verdict, assessments[seq].ambiguous, ambiguity, status, error, location)
        for name, value in zip(_DERIVED, values, strict=True):
            object.__setattr__(view, name, value)  # the view is not shared yet, and copying would dominate the cost
        if isinstance(view, DeliveryView):
            # Count the attempts since the last replay (column 1) whose flags (column 5) show that they were throttled.
            throttled = sum(1 for row in rows if row[1] == view.generation and row[5] & Flag.TOLD_TO_WAIT.value)
            object.__setattr__(view, "throttled", throttled)
        views.append(view)
    return views


def _last_result(rows: Sequence[Row], generation: int, category: str | None) -> Row:
    """Return the HTTP status, exception class and location of the last attempt up to ``generation``."""
    # Columns: 1 generation (the number of replays so far), 4 category, 6 status, 8 exception class, 9 location.
    last = next((row for row in reversed(rows) if row[1] <= generation), None)
    # A different category means that the delivery was deferred after its last attempt.
    if last is None or last[4] != category:
        return None, None, None
    return last[6], last[8], last[9]


def attempt_evidence(a: AttemptView) -> AttemptRecord:
    """Return the fields of an attempt that determine its effect."""
    return AttemptRecord(
        a.generation, a.number, a.outcome, a.category, sum(Flag[word.upper()] for word in a.flags), a.status
    )


def effect_of(attempts: Iterable[AttemptView], entries: Iterable[TimelineEntry]) -> Effect:
    """Determine from a delivery's attempts and timeline whether it may have taken effect."""
    kinds = {entry.kind for entry in entries}
    return assess_effect(
        map(attempt_evidence, attempts), reported=not kinds.isdisjoint(LATE_SUCCESS_KINDS), imported=IMPORTED in kinds
    )
