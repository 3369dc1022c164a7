"""A preview's warnings about deliveries that would run out of their sequence's order."""

from collections.abc import Iterator
from typing import Final

from redrive.domain.recovery import ExclusionReason
from redrive.ledger.records import DeadLetterView
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx, int_array

RESEND_WARNING: Final = "newer events of the same sequence can arrive between the resent ones"
_MAX_CHECKED: Final = 500
"""Maximum number of dead letters that are compared with their sequences."""
_MAX_MEMBERS_READ: Final = 10_000
"""Maximum number of deliveries read for that comparison: the newest of each sequence, in equal shares."""


class OrderWarnings:
    """Collects the sequenced dead letters of a preview."""

    def __init__(self) -> None:
        self._seqs: list[int] = []
        self._sequences: set[tuple[str, str, str | None]] = set()
        self._excluded = 0

    def add(self, seq: int, dead_letter: DeadLetterView, exclusion: ExclusionReason | None) -> None:
        """Record a dead letter that has a sequence."""
        if exclusion is not None:
            self._excluded += exclusion not in (ExclusionReason.ELSEWHERE, ExclusionReason.APPLIED)
        elif len(self._seqs) < _MAX_CHECKED:
            self._seqs.append(seq)
            self._sequences.add((dead_letter.tenant, dead_letter.destination, dead_letter.sequence))

    def texts(self, tx: Tx) -> Iterator[str]:
        """Yield the warnings, using at most one query."""
        if self._seqs:
            limit = _MAX_MEMBERS_READ // len(self._sequences)
            ((overtaken,),) = tx.rows(sql("sequence_overtaken"), (int_array(tx, self._seqs), limit))
            if overtaken:
                yield (
                    f"at least {overtaken:,} would run after a later delivery of the same sequence has succeeded; "
                    "discard any that would overwrite newer data"
                )
        if self._excluded:
            yield (
                f"later deliveries of the same sequence will pass {self._excluded:,} of the excluded dead letters, "
                'if the sequence uses on_dead="continue"'
            )
