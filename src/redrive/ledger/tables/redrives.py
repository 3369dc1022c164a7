"""Redrives as rows: one plan of dead letters, who asked for it and approved it, and how far its release is."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Final, NamedTuple, Self

from redrive.domain.delivery import Disposition
from redrive.domain.gates import Rate
from redrive.domain.identity import from_text
from redrive.domain.release import Progress, State
from redrive.errors import NotFound
from redrive.ledger.records import Record
from redrive.ledger.statements import sql
from redrive.ledger.tx import Row, Tx, int_array

HIGHEST: Final = 2**63 - 1


@dataclass(frozen=True, slots=True)
class RedriveView(Record):
    """One redrive as it stands."""

    number: int
    id: str
    state: State
    created_at: int
    expires_at: int
    author: str
    reason: str
    selection: dict[str, Any]
    """What was asked for."""
    shown: dict[str, Any]
    """The counts, what is left out and why, and the evidence, as they were when it was planned."""
    digest: str
    """Of the items: an approval is good for exactly these."""
    selected: int
    attempts: int
    canary: int
    halt_percent: int
    rate: Rate
    """As planned: it never goes faster."""
    needs_approval: bool
    approver: str | None
    approved_at: int | None
    approved_why: str | None
    started_at: int | None
    pace: Rate
    """How fast it goes now."""
    full_ns: int
    """When its rate's bucket is full again, in nanoseconds."""
    reached: int
    """The dead letter after which the release goes on."""
    released: int
    skipped: int
    delivered: int
    failed: int
    decided_at: int | None
    """The last decision about it, which has rejected, halted, resumed or ended it: when, by whom and why."""
    decided_by: str | None
    decided_why: str | None
    ended_at: int | None
    resumed_from: tuple[int, int, int]
    """Of what went out before it was resumed last: how many were released, delivered, and failed again."""

    @classmethod
    def from_row(cls, row: Row) -> Self:
        """From the columns of ``redrive_list``, in their order."""
        (number, text_id, state, created_at, expires_at, author, reason, selection, shown, digest, *rest) = row
        (selected, attempts, canary, halt_percent, rate, _, second_person, approver, *rest) = rest
        (approved_at, approved_why, started_at, pace, _, full_ns, reached, *rest) = rest
        released, skipped, delivered, failed, decided_at, decided_by, decided_why, ended_at, *resumed_from = rest
        return cls(
            number=number,
            id=text_id,
            state=State(state),
            created_at=created_at,
            expires_at=expires_at,
            author=author,
            reason=reason,
            selection=json.loads(selection),
            shown=json.loads(shown),
            digest=digest,
            selected=selected,
            attempts=attempts,
            canary=canary,
            halt_percent=halt_percent,
            rate=Rate.parse(rate),
            needs_approval=bool(second_person),
            approver=approver,
            approved_at=approved_at,
            approved_why=approved_why,
            started_at=started_at,
            pace=Rate.parse(pace),
            full_ns=full_ns,
            reached=reached,
            released=released,
            skipped=skipped,
            delivered=delivered,
            failed=failed,
            decided_at=decided_at,
            decided_by=decided_by,
            decided_why=decided_why,
            ended_at=ended_at,
            resumed_from=(resumed_from[0], resumed_from[1], resumed_from[2]),
        )

    @property
    def progress(self) -> Progress:
        """How far it is."""
        return Progress(self.selected, self.released, self.skipped, self.delivered, self.failed)

    @property
    def awaits_approval(self) -> bool:
        """Whether somebody else has to approve it before anything goes out."""
        return self.state is State.PLANNED and self.needs_approval and self.approver is None

    def may_resume(self, now: int) -> bool:
        """Whether it is halted and may go on: an approval ends with its plan's time. Statements that ask for
        ``second_person`` say the same.
        """
        return self.state is State.HALTED and (not self.needs_approval or now < self.expires_at)

    def standing(self, now: int) -> State:
        """Where it stands at a time: a plan that nobody released in time has expired, though nobody wrote that down."""
        return State.EXPIRED if self.state is State.PLANNED and now >= self.expires_at else self.state

    def as_dict(self) -> dict[str, Any]:
        """The record as JSON takes it, without what only a release needs."""
        shown = Record.as_dict(self)
        for name in ("number", "full_ns", "reached", "resumed_from"):
            del shown[name]
        progress = self.progress
        return {
            **shown,
            "state": self.state.value,
            "rate": str(self.rate),
            "pace": str(self.pace),
            "awaits_approval": self.awaits_approval,
            "released": progress.released,
            "under_way": progress.under_way,
            "to_go": progress.to_go,
        }


def listed(tx: Tx, redrive_id: str | None = None, before: int | None = None, limit: int = 1) -> list[RedriveView]:
    """Redrives, newest first; or the one of an ID."""
    rows = tx.rows(sql("redrive_list"), (redrive_id, HIGHEST if before is None else before, limit))
    return [RedriveView.from_row(row) for row in rows]


def found(tx: Tx, redrive_id: str) -> RedriveView:
    """One redrive. Raises :class:`NotFound`."""
    return _one(listed(tx, _check_id(redrive_id)), redrive_id)


def locked(tx: Tx, redrive_id: str) -> RedriveView:
    """One redrive, which nobody else changes until the transaction ends. Raises :class:`NotFound`."""
    return _one(
        [RedriveView.from_row(row) for row in tx.rows(sql("redrive_lock"), (_check_id(redrive_id),))], redrive_id
    )


def _check_id(redrive_id: str) -> str:
    from_text("rdr", redrive_id.strip())
    return redrive_id.strip().lower()


def missing(redrive_id: str) -> NotFound:
    """What is raised for a redrive that is not there, or not for whoever asks."""
    return NotFound(f"no redrive {redrive_id}", param="id", hint="redrive plan list shows what there is")


def _one(views: list[RedriveView], redrive_id: str) -> RedriveView:
    if not views:
        raise missing(redrive_id)
    return views[0]


class LetterStanding(NamedTuple):
    """Where a dead letter and its delivery stand: ``redrive_standing``, in its order."""

    letter: int
    seq: int
    letter_state: str
    letter_generation: int
    disposition: int
    generation: int
    ambiguous: int
    delivery_id: bytes
    policy_version: int
    succeeded_late: int


def standing(tx: Tx, letters: Collection[int]) -> list[LetterStanding]:
    """Where dead letters and their deliveries stand, but for those that retention has taken."""
    return [LetterStanding._make(row) for row in tx.rows(sql("redrive_standing"), (int_array(tx, letters),))]


def lock_letters(tx: Tx, letters: Collection[int]) -> list[LetterStanding]:
    """Lock the deliveries of these dead letters until the transaction ends, then read where both stand."""
    tx.rows(sql("letters_lock"), (int_array(tx, letters),))
    return standing(tx, letters)


class PlannedItem(NamedTuple):
    """One dead letter of a plan: ``redrive_planned_items``, in its order."""

    letter: int
    seq: int
    in_doubt: int
    state: str
    delivery_id: bytes | None
    """None, like ``generation``: retention has taken the delivery."""
    generation: int | None
    """The one that died."""


def planned_items(tx: Tx, redrive: int, page: int) -> Iterator[list[PlannedItem]]:
    """What was planned, in order, in pages of so many."""
    after = 0
    while rows := tx.rows(sql("redrive_planned_items"), (redrive, after, page)):
        items = [PlannedItem._make(row) for row in rows]
        after = items[-1].letter
        yield items


class Unstarted(NamedTuple):
    """A delivery that a redrive released and of which no attempt has ended: ``redrive_unbegun``, in its order."""

    letter: int
    seq: int
    generation: int
    fence: int
    hold: int
    disposition: int
    """Whether it waits, or a worker has leased it for its first attempt."""


def unstarted(tx: Tx, redrive: int) -> list[Unstarted]:
    """Every such delivery of a redrive, in the order of dead letters."""
    return [Unstarted._make(row) for row in tx.rows(sql("redrive_unbegun"), (redrive,))]


def others(tx: Tx, now: int, redrive: int, seqs: Iterable[int]) -> list[Row]:
    """Which of these deliveries another redrive is to bring back, too: seq, that redrive's number and state."""
    return tx.rows(sql("redrive_others"), (int_array(tx, seqs), now, redrive))


class Settled(NamedTuple):
    """What a look at the items under way has found."""

    progress: Progress
    resumed_from: tuple[int, int, int]
    """As :attr:`RedriveView.resumed_from`."""
    reached: int
    """After which dead letter the release goes on: what was given back has yet to go."""
    looked: int


def settle(tx: Tx, now: int, redrive: RedriveView, limit: int) -> Settled:
    """Write down what became of items that were under way, ``limit`` at most."""
    if not redrive.progress.under_way:
        return Settled(redrive.progress, redrive.resumed_from, redrive.reached, 0)
    ends = [
        (letter, out_at, _end(*how)) for letter, out_at, *how in tx.rows(sql("redrive_ended"), (redrive.number, limit))
    ]
    if len(ends) < limit:
        taken = tx.rows(sql("redrive_taken"), (redrive.number, limit - len(ends)))
        ends += [(letter, out_at, ("skipped", "purged")) for letter, out_at in taken]  # how it ended went with it
    found: dict[tuple[str, str | None], list[int]] = {}
    counts, earlier = Counter[str](), Counter[str]()
    for letter, out_at, end in ends:
        found.setdefault(end, []).append(letter)
        counts[end[0]] += 1
        earlier[end[0]] += out_at < (redrive.decided_at or 0)
    for (state, why), letters in found.items():
        tx.run(sql("redrive_items_set"), (redrive.number, int_array(tx, letters), state, why, now))
    progress, (released, delivered, failed) = redrive.progress, redrive.resumed_from
    return Settled(
        progress._replace(
            released=progress.released - counts["skipped"] - counts["to_go"],
            skipped=progress.skipped + counts["skipped"],
            delivered=progress.delivered + counts["delivered"],
            failed=progress.failed + counts["failed"],
        ),
        (
            released - earlier["skipped"] - earlier["to_go"],
            delivered + earlier["delivered"],
            failed + earlier["failed"],
        ),
        min([redrive.reached, *(n - 1 for n in found.get(("to_go", None), ()))]),
        len(ends),
    )


def _end(disposition: int, category: str | None, given_back: str | None) -> tuple[str, str | None]:
    """An item's state, and why, by a row of ``redrive_ended``."""
    if category is not None:
        return "failed", category
    if disposition in (Disposition.DELIVERED, Disposition.NO_OP):
        return "delivered", None
    if disposition != Disposition.DEAD:
        return "skipped", Disposition(disposition).label  # somebody has cancelled it
    return ("to_go", None) if given_back is None else ("skipped", "expired")
