"""Storage of replays: the planned dead letters, the author and approver, and the progress."""

import json
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, fields
from typing import Any, Final, NamedTuple, Self

from redrive.domain.delivery import DeadLetterCause, Disposition
from redrive.domain.identity import from_text, to_text
from redrive.domain.limits import Rate
from redrive.domain.recovery import RecoveryOption
from redrive.domain.release import ReplayProgress, ReplayState
from redrive.domain.units import Microseconds
from redrive.errors import NotFound
from redrive.ledger.records import ErrorGroup, Record, merge_by_cause
from redrive.ledger.statements import sql
from redrive.ledger.tx import Row, Tx, int_array

MAX_NUMBER: Final = 2**63 - 1
NOT_SEEN_AGAIN: Final = "not_seen_again"
"""The result of an imported message that was published and did not return to the dead-letter queue."""


@dataclass(frozen=True, slots=True)
class ReplayView(Record):
    """The current state of a dead-letter replay. Timestamps are in microseconds UTC."""

    number: int
    id: str
    state: ReplayState
    created_at: int
    expires_at: int
    author: str
    reason: str
    selection: dict[str, Any]
    """The filters that selected the dead letters."""
    shown: dict[str, Any]
    """The preview at planning time: counts, exclusions with their reasons, and pre-flight checks."""
    digest: str
    """Hash of the planned items. An approval is valid only for exactly these items."""
    selected: int
    attempts: int
    canary: int
    halt_percent: int
    rate: Rate
    """The planned rate, which the replay never exceeds."""
    needs_approval: bool
    approver: str | None
    approved_at: int | None
    approved_why: str | None
    started_at: int | None
    pace: Rate
    """The rate at which the replay currently releases deliveries."""
    full_ns: int
    """Time at which the replay's token bucket will be full again, in nanoseconds."""
    reached: int
    """Cursor: the replay continues after the dead letter with this number."""
    released: int
    skipped: int
    delivered: int
    failed: int
    decided_at: int | None
    """Time at which the replay was last rejected, halted, resumed or ended. See ``decided_by`` and ``decided_why``."""
    decided_by: str | None
    decided_why: str | None
    ended_at: int | None
    resumed_from: tuple[int, int, int]
    """The (released, delivered, failed) counts of the items released before the last resume."""

    @classmethod
    def from_row(cls, row: Row) -> Self:
        """Build the record from the fragment ``replay_columns``, whose last three are ``resumed_from``."""
        names = (field.name for field in fields(cls))
        values: dict[str, Any] = dict(zip(names, (*row[:-3], tuple(row[-3:])), strict=True))
        values.update(
            state=ReplayState(values["state"]),
            selection=_load_selection(values["selection"]),
            shown=json.loads(values["shown"]),
            rate=Rate.parse(values["rate"]),
            needs_approval=bool(values["needs_approval"]),
            pace=Rate.parse(values["pace"]),
        )
        return cls(**values)

    @property
    def progress(self) -> ReplayProgress:
        """The numbers of selected, released, skipped, delivered and failed items."""
        return ReplayProgress(self.selected, self.released, self.skipped, self.delivered, self.failed)

    @property
    def awaits_approval(self) -> bool:
        """Whether a second person must still approve the plan before it can be released."""
        return self.state is ReplayState.PLANNED and self.needs_approval and self.approver is None

    @property
    def has_imports(self) -> bool:
        """Whether the plan includes messages that were imported from a broker."""
        return self.copies_messages or DeadLetterCause.IMPORTED in self.shown.get("causes", ())

    @property
    def is_resend(self) -> bool:
        """Whether the items are events to resend or backfill, instead of dead letters."""
        return "resend" in self.selection

    @property
    def copies_messages(self) -> bool:
        """Whether the items are imported messages to resend, or to replay to another queue."""
        return "copies" in self.selection

    @property
    def target_queue(self) -> str | None:
        """The queue that gets the messages, in a replay to another queue."""
        return self.selection.get("to")

    @property
    def creates_deliveries(self) -> bool:
        """Whether each item creates a new delivery, instead of requeuing a dead letter."""
        return self.is_resend or self.copies_messages

    @property
    def statement_prefix(self) -> str:
        """The prefix of the SQL statements that select this kind of plan's next and ended items."""
        return "copy" if self.copies_messages else "resend" if self.is_resend else "replay"

    @property
    def recover_failed_command(self) -> str | None:
        """The command for the dead letters that failed again, which resuming skips. None if it would select nothing."""
        return build_failed_command(self, RecoveryOption.NONE)

    def may_resume(self, now: int) -> bool:
        """Return whether the replay is halted and can be resumed at ``now``.

        An approval expires with its plan. SQL statements that read ``second_person`` apply the same rule.
        """
        return self.state is ReplayState.HALTED and (not self.needs_approval or now < self.expires_at)

    def standing(self, now: int) -> ReplayState:
        """Return the replay's state at ``now``. One that has not started by ``expires_at`` is expired."""
        return ReplayState.EXPIRED if self.state is ReplayState.PLANNED and now >= self.expires_at else self.state

    def as_dict(self) -> dict[str, Any]:
        """Return the replay as a JSON-serializable dictionary, without internal bookkeeping fields."""
        document = Record.as_dict(self)
        for name in ("number", "full_ns", "reached", "resumed_from"):
            del document[name]
        progress = self.progress
        return {
            **document,
            "state": self.state.value,
            "rate": str(self.rate),
            "pace": str(self.pace),
            "awaits_approval": self.awaits_approval,
            "released": progress.released,
            "under_way": progress.in_flight,
            "to_go": progress.remaining,
        }


def build_failed_command(view: ReplayView, needed: RecoveryOption) -> str | None:
    """Return the command for a replay's deliveries that failed again, given the option that the new failure needs."""
    if not view.failed or view.creates_deliveries:
        return None
    was_in_doubt = view.has_imports or view.selection.get("doubts_settled")
    option = RecoveryOption.ALLOW_IN_DOUBT if was_in_doubt else needed or RecoveryOption.INCLUDE_RETRYABLE
    return f"redrive recover --redrive {view.id}{option} --reason fixed"


def list_replays(tx: Tx, replay_id: str | None = None, before: int | None = None, limit: int = 1) -> list[ReplayView]:
    """Return replays, newest first, or only the one with ``replay_id``."""
    rows = tx.rows(sql("replay_list"), (replay_id, MAX_NUMBER if before is None else before, limit))
    return [ReplayView.from_row(row) for row in rows]


def get_replay(tx: Tx, replay_id: str) -> ReplayView:
    """Return a replay by ID. Raises :class:`NotFound` if it does not exist."""
    return _first_or_raise(list_replays(tx, _check_id(replay_id)), replay_id)


def get_replay_by_number(tx: Tx, number: int) -> ReplayView:
    """Return a replay whose number this transaction has read."""
    return list_replays(tx, before=number + 1)[0]


def lock_replay(tx: Tx, replay_id: str) -> ReplayView:
    """Return a replay and lock it until the transaction ends. Raises :class:`NotFound` if it does not exist."""
    return _first_or_raise(
        [ReplayView.from_row(row) for row in tx.rows(sql("replay_lock"), (_check_id(replay_id),))], replay_id
    )


def _check_id(replay_id: str) -> str:
    from_text("rdr", replay_id.strip())
    return replay_id.strip().lower()


def not_found_error(replay_id: str) -> NotFound:
    """Build the error for a replay that does not exist or that the caller may not see."""
    return NotFound(f"replay {replay_id} not found", param="id", hint="to see all replays, run: redrive replay list")


def _first_or_raise(views: list[ReplayView], replay_id: str) -> ReplayView:
    if not views:
        raise not_found_error(replay_id)
    return views[0]


class DeadLetterStatus(NamedTuple):
    """The state of a dead letter and its delivery: a row of the ``replay_standing`` statement."""

    letter: int
    seq: int
    letter_state: str
    letter_generation: int
    disposition: int
    generation: int
    ambiguous: int
    delivery_id: bytes
    policy_version: int
    handler: str
    succeeded_late: int


def dead_letter_states(tx: Tx, letters: Collection[int]) -> list[DeadLetterStatus]:
    """Return the state of these dead letters and their deliveries, omitting purged ones."""
    return [DeadLetterStatus._make(row) for row in tx.rows(sql("replay_standing"), (int_array(tx, letters),))]


def lock_dead_letters(tx: Tx, letters: Collection[int]) -> list[DeadLetterStatus]:
    """Lock the deliveries of these dead letters until the transaction ends, then return their state."""
    tx.rows(sql("letters_lock"), (int_array(tx, letters),))
    return dead_letter_states(tx, letters)


class PlannedItem(NamedTuple):
    """One dead letter in a replay plan: a row of the ``replay_planned_items`` statement."""

    letter: int
    seq: int
    in_doubt: int
    state: str
    delivery_id: bytes | None
    """None if the delivery has been purged."""
    generation: int | None
    """The generation that was dead-lettered, or None if the delivery has been purged."""


def planned_items(tx: Tx, replay_number: int, page: int) -> Iterator[list[PlannedItem]]:
    """Yield a plan's items in order, ``page`` items at a time."""
    after = 0
    while rows := tx.rows(sql("replay_planned_items"), (replay_number, after, page)):
        items = [PlannedItem._make(row) for row in rows]
        after = items[-1].letter
        yield items


class UnstartedItem(NamedTuple):
    """A replayed delivery without a completed attempt: a row of the ``replay_unbegun`` statement."""

    letter: int
    seq: int
    generation: int
    fence: int
    hold: int
    disposition: int
    """Either waiting, or leased for the first attempt."""


def unstarted_deliveries(tx: Tx, replay_number: int, *, resend: bool = False) -> list[UnstartedItem]:
    """Return the deliveries that a replay has queued and that have no completed attempt, in dead letter order."""
    return [
        UnstartedItem._make(row)
        for row in tx.rows(sql("resend_unbegun" if resend else "replay_unbegun"), (replay_number,))
    ]


def other_replays(tx: Tx, now: int, replay_number: int, seqs: Iterable[int]) -> list[Row]:
    """Return (seq, replay number, replay state) for each of these deliveries that is also in another replay."""
    return tx.rows(sql("replay_others"), (int_array(tx, seqs), now, replay_number))


def reserving_replays(tx: Tx, seqs: Collection[int]) -> dict[int, ReplayView]:
    """Return, by seq, the replay for which each of these dead deliveries keeps its place in its sequence, if any."""
    rows = tx.rows(sql("reservations_owners"), (int_array(tx, seqs),)) if seqs else []
    owners = {seq: replay_id for seq, replay_id in rows if replay_id is not None}
    views = {replay_id: get_replay(tx, replay_id) for replay_id in set(owners.values())}
    return {seq: views[replay_id] for seq, replay_id in owners.items()}


def group_errors(tx: Tx, replay_number: int, limit: int) -> list[ErrorGroup]:
    """Group up to ``limit`` of a replay's failed items by the exception that they raised, largest group first."""
    rows = tx.rows(sql("replay_errors"), (replay_number, limit))
    return merge_by_cause(
        ErrorGroup(handler, error, location, 1, at, at, to_text("dlv", bytes(raw_id)), message, task, category)
        for handler, error, location, at, raw_id, message, task, category in reversed(rows)
    )


class ProgressUpdate(NamedTuple):
    """A replay's updated progress after checking its in-flight items."""

    progress: ReplayProgress
    resumed_from: tuple[int, int, int]
    """See :attr:`ReplayView.resumed_from`."""
    reached: int
    """The replay's cursor, moved back before any withdrawn items so that they are released again."""
    looked: int
    completed: tuple[int, ...] = ()
    """The numbers of the items that were just recorded as delivered or failed."""


def finished_items(tx: Tx, replay: ReplayView, limit: int) -> list[tuple[int, int, tuple[str, str | None]]]:
    """Return the dead letter, release time and result of up to ``limit`` items whose results are not recorded yet."""
    finished_rows = tx.rows(sql(f"{replay.statement_prefix}_ended"), (replay.number, limit))
    results = [
        (dead_letter, released_at, _item_result(*columns)) for dead_letter, released_at, *columns in finished_rows
    ]
    if len(results) < limit:
        purged_rows = tx.rows(sql("replay_taken"), (replay.number, limit - len(results)))
        results += [
            (dead_letter, released_at, ("skipped", "purged")) for dead_letter, released_at in purged_rows
        ]  # the result was purged too
    if len(results) < limit:
        settled = sql("copy_settled" if replay.copies_messages else "foreign_settled")
        imported_rows = tx.rows(settled, (replay.number, limit - len(results)))
        results += [
            (dead_letter, released_at, ("failed", reason) if reason else ("delivered", NOT_SEEN_AGAIN))
            for dead_letter, released_at, reason in imported_rows
        ]
    if len(results) < limit:
        task_rows = tx.rows(sql("foreign_tasks_succeeded"), (replay.number, limit - len(results)))
        listed = {dead_letter for dead_letter, _, _ in results}  # an earlier release may have ended the watch too
        results += [(number, at, ("delivered", None)) for number, at in task_rows if number not in listed]
    return results


def record_finished_items(tx: Tx, now: int, replay: ReplayView, limit: int) -> ProgressUpdate:
    """Record the results of up to ``limit`` finished deliveries of a replay, and return its updated progress.

    ``released`` counts the items that the replay has queued. An item with the result ``to_go`` was taken off the queue
    unattempted, so the replay's cursor (``reached``) moves back to queue it again.
    """
    if not replay.progress.in_flight:
        return ProgressUpdate(replay.progress, replay.resumed_from, replay.reached, 0)
    results = finished_items(tx, replay, limit)
    dead_letters_by_result: dict[tuple[str, str | None], list[int]] = {}
    # ``earlier_counts`` covers the items queued before the replay was last resumed, which ``resumed_from`` totals.
    counts, earlier_counts = Counter[str](), Counter[str]()
    for dead_letter, released_at, result in results:
        dead_letters_by_result.setdefault(result, []).append(dead_letter)
        counts[result[0]] += 1
        earlier_counts[result[0]] += released_at < (replay.decided_at or 0)
    for (state, detail), dead_letters in dead_letters_by_result.items():
        tx.run(sql("replay_items_set"), (replay.number, int_array(tx, dead_letters), state, detail, now))
    progress, (released, delivered, failed) = replay.progress, replay.resumed_from
    return ProgressUpdate(
        progress._replace(
            released=progress.released - counts["skipped"] - counts["to_go"],
            skipped=progress.skipped + counts["skipped"],
            delivered=progress.delivered + counts["delivered"],
            failed=progress.failed + counts["failed"],
        ),
        (
            released - earlier_counts["skipped"] - earlier_counts["to_go"],
            delivered + earlier_counts["delivered"],
            failed + earlier_counts["failed"],
        ),
        min([replay.reached, *(dead_letter - 1 for dead_letter in dead_letters_by_result.get(("to_go", None), ()))]),
        len(results),
        tuple(dead_letter for dead_letter, _, (state, _) in results if state in ("delivered", "failed")),
    )


def _item_result(disposition: int, category: str | None, withdrawal_category: str | None) -> tuple[str, str | None]:
    """Return a replayed delivery's result (delivered, failed, skipped or still to be sent) and the reason for it."""
    if category is not None:
        return "failed", category
    if disposition in (Disposition.DELIVERED, Disposition.NO_OP):
        return "delivered", None
    if disposition != Disposition.DEAD:
        return "skipped", Disposition(disposition).label  # cancelled
    return ("to_go", None) if withdrawal_category is None else ("skipped", "expired")


def _load_selection(text: str) -> dict[str, Any]:
    """Parse a stored selection. Its times are marked as microseconds, so that no filter refuses them."""
    return {
        name: Microseconds(value) if name.endswith(("since", "until")) and type(value) is int else value
        for name, value in json.loads(text).items()
    }
