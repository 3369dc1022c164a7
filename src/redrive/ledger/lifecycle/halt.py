"""Taking back deliveries that a redrive has released and nobody has attempted, when it is halted or ended, or when
their age runs out. Each is dead again, and its old dead letter is open again.

A hold would not do: enabling the destination, an operator or a returning worker could lift it. Each function is a part
of one transaction.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from redrive.domain.delivery import DeadLetterState, Disposition, Hold
from redrive.domain.release import State
from redrive.ledger.statements import sql, steady
from redrive.ledger.tables import redrives
from redrive.ledger.tables.redrives import RedriveView
from redrive.ledger.tx import Params, Tx, int_array

WITHDRAWN: Final = "withdrawn"
"""The entry in the history of a delivery that was taken back."""
AGED: Final = "age"
"""The category of that entry, if the age ran out while the release was running."""
HELD: Final = "held"
"""Why an item is skipped: an operator held the delivery when the release was halted. Only a new plan brings it back."""


class Opened(NamedTuple):
    """The release that brought back a delivery which nobody has attempted since."""

    redrive: str
    state: str
    decided_by: str | None
    decided_why: str | None
    letter: int
    """The dead letter that it brought back."""

    @property
    def stopped(self) -> bool:
        """Whether it is halted or ended, so that nothing of it may start."""
        return self.state != State.RELEASING


def unattempted(tx: Tx, seq: int, generation: int) -> Opened | None:
    """The release that brought a delivery back; None if it was attempted since, or no release opened its generation.

    The caller has locked the delivery, so that a release which still runs here is not halted before this transaction
    ends.
    """
    rows = tx.rows(sql("redrive_unattempted"), (seq, generation)) if generation else []
    return Opened(*rows[0]) if rows else None


def give_back(tx: Tx, now: int, opened: Opened, seq: int, generation: int, fence: int) -> None:
    """Open a delivery's old dead letter again, after its worker returned the lease without starting, or its age ran
    out. The caller has already made the delivery dead. Its release counts it with its next step.
    """
    entry: Params = (AGED, None, "its age ran out before an attempt")
    if opened.stopped:
        entry = (None, opened.decided_by, f"{opened.redrive} is {opened.state}: {opened.decided_why}"[:1000])
    tx.run(sql("redrive_letters"), (int_array(tx, [opened.letter]), DeadLetterState.OPEN.value))
    tx.post(sql("transition_insert"), (seq, now, WITHDRAWN, generation, fence, *entry))


def withdraw(tx: Tx, now: int, redrive: RedriveView, state: State, actor: str, reason: str) -> set[int]:
    """Make every delivery dead again that a redrive released and nobody has started, held ones too.

    Skips deliveries that other transactions have locked and returns their seqs: call again after this commits. Until
    then a worker that returns one without starting does not see that the redrive has stopped, and it would wait again.
    The caller has locked the redrive, and has halted or ended it, in this transaction or before.
    """
    steady(tx)  # an index that is in the order of deliveries has every redrive's
    free = {row[0] for row in tx.rows(sql("redrive_unbegun_lock"), (redrive.number,))}
    steady(tx, sort=False)
    unstarted = redrives.unstarted(tx, redrive.number)
    found = [one for one in unstarted if one.seq in free and one.disposition == Disposition.WAITING]
    others = {one.seq for one in unstarted if one.seq not in free}
    if not found:
        return others
    tx.run(sql("redrive_withdraw"), (int_array(tx, sorted(one.seq for one in found)),))
    letters = int_array(tx, (one.letter for one in found))
    tx.run(sql("redrive_letters"), (letters, DeadLetterState.OPEN.value))
    entry = (None, str(actor), f"{redrive.id} is {state}: {reason}"[:1000])
    history = [(one.seq, now, WITHDRAWN, one.generation, one.fence, *entry) for one in found]
    tx.many(sql("transition_insert"), history)
    held = [one.letter for one in found if one.hold == Hold.OPERATOR]
    to_go = [one.letter for one in found if one.hold != Hold.OPERATOR]
    _items(tx, now, redrive, to_go, "to_go", None)
    _items(tx, now, redrive, held, "skipped", HELD)
    tx.run(sql("redrive_withdrawn"), (redrive.number, len(to_go), len(held), min(to_go, default=redrives.HIGHEST) - 1))
    return others


def _items(tx: Tx, now: int, redrive: RedriveView, letters: Sequence[int], state: str, why: str | None) -> None:
    if letters:
        tx.run(sql("redrive_items_set"), (redrive.number, int_array(tx, letters), state, why, now))
