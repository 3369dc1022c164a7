"""Choose the items that a replay queues next, and pass over those that could not start.

An item with a lock or sequence stays in the plan until its key is free. Blocked work therefore does not pile up in the
queue, from where it would start faster than the replay's rate.
"""

from bisect import insort
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from functools import cached_property, partial
from itertools import islice
from typing import Final, NamedTuple

from redrive.domain.identity import from_text
from redrive.domain.limits import Gate, GateKind
from redrive.domain.ordering import sequence_id
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tx import Tx, int_array

_PAGE: Final = 200
_PAGES: Final = 25
"""Maximum pages of blocked items that one transaction passes over."""
_REVIEW_PAGES: Final = 5
"""Maximum pages of previously blocked items that one transaction checks again."""
_SHORT_PAGES: Final = 2
_MAX_SCANS: Final = 64
_PLACE: Final = 2**64
"""An item's rank is its place in its sequence times this, plus its number. That needs less memory than a tuple."""


class ReleaseCandidate(NamedTuple):
    """An item that has not been released: a row of ``replay_next`` or ``resend_next``."""

    number: int
    seq: int
    in_doubt: int
    handler: str
    destination: str
    tenant: str
    event: str = ""
    original: str | None = None


class ReleaseBatch(NamedTuple):
    """The items to release next."""

    items: Sequence[ReleaseCandidate]
    reached: int
    """The replay's new cursor, which never passes a blocked item."""
    is_last: bool
    """Whether every other unreleased item is blocked."""


class _ItemTurn(NamedTuple):
    """A row of ``replay_item_turns``. Only an open dead letter has a route and keys."""

    number: int
    seq: int
    in_doubt: int
    event: str
    original: str | None
    route: int | None
    sequence_id: int | None
    place: int
    lock_id: int | None
    previous_seq: int | None
    """The unfinished or reserved delivery just before the item in its sequence."""
    is_key_busy: bool


class _Line(NamedTuple):
    """The properties of items that wait for the same reasons, and so are released one after another."""

    handler: str
    destination: str
    tenant: str
    route: int | None
    key_id: int | None


@dataclass(slots=True)
class _ScanState:
    after: int
    """The last item that was read."""
    passed_over: dict[_Line, list[int]] = field(default_factory=dict)
    """The sorted ranks of the blocked items up to there. The line that was checked longest ago comes first."""


def delivery_scopes(handler: str, tenant: str, destination: str) -> tuple[Gate, ...]:
    """Return the scopes whose limits can block some work, widest first."""
    tenant_scopes = Gate.for_tenant(tenant), Gate.for_tenant(tenant, handler=handler)
    return Gate(GateKind.HANDLER, handler), *tenant_scopes, Gate(GateKind.DESTINATION, destination)


class Scanner:
    """Finds unblocked items. It remembers the blocked ones, so that a step rereads only the first of each line."""

    def __init__(self) -> None:
        self._scans: dict[tuple[str, int | None], _ScanState] = {}

    def next(
        self,
        tx: Tx,
        view: ReplayView,
        reached: int,
        avoid: frozenset[Gate],
        limit: int,
        *,
        unserved: Collection[tuple[str, int]] = (),
        followers: int = 0,
    ) -> ReleaseBatch:
        """Return up to ``limit`` items, which the caller must release or skip in this transaction.

        Args:
            tx: The transaction.
            view: The replay.
            reached: The replay's cursor.
            avoid: Limit scopes to pass over.
            limit: Maximum number of items.
            unserved: Handlers and route IDs to pass over.
            followers: Number of items that may queue behind an item of this batch with the same lock or sequence.
        """
        run = (view.id, view.decided_at)  # a halt returns items to the plan
        remembered = self._scans.pop(run, None)  # a rollback must forget the state
        state = remembered or _ScanState(reached)
        picker = _ItemPicker(tx, view, state, avoid, unserved, limit, followers)
        prefer_index_scans(tx, sort=False)
        picker.review_passed_over()
        is_last = picker.read_on()
        if remembered is None and not state.passed_over:
            reached = state.after
        elif first := tx.rows(sql("replay_first_pending"), (view.number, reached)):
            reached = first[0][0] - 1
        prefer_index_scans(tx)
        known_count = len(picker.items) + sum(map(len, state.passed_over.values()))
        is_outdated = is_last and known_count < view.progress.remaining  # a failover has returned items to the plan
        if state.passed_over and not is_outdated:
            for oldest in list(self._scans)[:-_MAX_SCANS]:
                self._scans.pop(oldest, None)
            tx.after_commit.append(partial(self._scans.__setitem__, run, state))
        return ReleaseBatch(picker.items, reached, is_last)


@dataclass
class _ItemPicker:
    """Fills one batch. See :meth:`Scanner.next` for the fields."""

    tx: Tx
    view: ReplayView
    state: _ScanState
    avoid: frozenset[Gate]
    unserved: Collection[tuple[str, int]]
    limit: int
    followers: int
    items: list[ReleaseCandidate] = field(default_factory=list)
    _last_seqs: dict[int, int] = field(default_factory=dict)
    """The batch's last delivery of each lock and sequence."""

    def review_passed_over(self) -> None:
        """Add the items that are no longer blocked, and forget those that another process has released."""
        lines, blocked = self.state.passed_over, set[_Line]()
        for page_number in range(_SHORT_PAGES + _REVIEW_PAGES):
            size = self._page_size(page_number)
            page = list(islice((line for line in lines if line not in blocked and not self._avoids(line)), size))
            if not page or self._is_full():
                return
            depth = size // len(page) if page_number < _SHORT_PAGES else max(2, _PAGE // len(page))
            turns = self._read_turns([rank % _PLACE for line in page for rank in lines[line][:depth]])
            for line in page:
                if self._is_full():
                    return
                ranks = lines.pop(line)
                kept = [
                    rank
                    for rank in ranks[:depth]
                    if rank % _PLACE in turns and not self._add(line, turns[rank % _PLACE])
                ]
                ranks[:depth] = kept
                if kept:
                    blocked.add(line)
                if ranks:
                    lines[line] = ranks

    def read_on(self) -> bool:
        """Add items that have not been read before, and return whether none is left."""
        state, statement = self.state, sql(f"{self.view.statement_prefix}_next")
        for page_number in range(_SHORT_PAGES + _PAGES):
            size = self._page_size(page_number) if page_number else self.limit
            if self._is_full():
                break
            rows = [ReleaseCandidate(*row) for row in self.tx.rows(statement, (self.view.number, state.after, size))]
            turns, copy_keys = self._read_turns([row.number for row in rows]), self._sequences_of_copies(rows)
            for row in rows:
                if self._is_full():
                    return False
                state.after, turn = row.number, turns[row.number]
                key_id = turn.sequence_id or turn.lock_id or copy_keys.get(row.number)
                line = _Line(row.handler, row.destination, row.tenant, turn.route, key_id)
                would_overtake = line in state.passed_over and turn.sequence_id is None
                if would_overtake or self._avoids(line) or not self._add(line, turn):
                    insort(state.passed_over.setdefault(line, []), turn.place * _PLACE + row.number)
            if len(rows) < size:
                return True
        return False

    def _page_size(self, page_number: int) -> int:
        """Read little more than the batch still needs, until that has failed to fill it."""
        return min(_PAGE, 2 * (self.limit - len(self.items)) + 10) if page_number < _SHORT_PAGES else _PAGE

    def _is_full(self) -> bool:
        return len(self.items) == self.limit

    def _avoids(self, line: _Line) -> bool:
        if self.avoid and not self.avoid.isdisjoint(delivery_scopes(line.handler, line.tenant, line.destination)):
            return True
        return any(handler == line.handler and line.route in (None, route) for handler, route in self.unserved)

    def _add(self, line: _Line, turn: _ItemTurn) -> bool:
        """Add an item to the batch if its lock and sequence allow that, and return whether they do."""
        if self._is_full() or turn.is_key_busy:
            return False
        if turn.sequence_id is not None and turn.previous_seq != self._last_seqs.get(turn.sequence_id):
            return False
        # Locks and the sequences of copies have no reservations, so one item at a time may wait in their queues.
        unreserved_id = line.key_id if self.view.creates_deliveries else turn.lock_id
        if unreserved_id is not None and unreserved_id in self._awaited_keys:
            return False
        key_ids = [key_id for key_id in (turn.sequence_id, unreserved_id) if key_id is not None]
        if any(key_id in self._last_seqs for key_id in key_ids):
            if self.followers <= 0:
                return False
            self.followers -= 1
        self._last_seqs.update(dict.fromkeys(key_ids, turn.seq))
        self.items.append(
            ReleaseCandidate(
                number=turn.number,
                seq=turn.seq,
                in_doubt=turn.in_doubt,
                handler=line.handler,
                destination=line.destination,
                tenant=line.tenant,
                event=turn.event,
                original=turn.original,
            )
        )
        return True

    @cached_property
    def _awaited_keys(self) -> set[int]:
        return {key_id for (key_id,) in self.tx.rows(sql("replay_awaited_keys"), (self.view.number,))}

    def _read_turns(self, numbers: Sequence[int]) -> dict[int, _ItemTurn]:
        rows = (
            self.tx.rows(sql("replay_item_turns"), (int_array(self.tx, numbers), self.view.number)) if numbers else []
        )
        return {turn.number: turn for turn in map(_ItemTurn._make, rows)}

    def _sequences_of_copies(self, rows: Sequence[ReleaseCandidate]) -> dict[int, int]:
        """Return, by item number, the sequence that each new delivery will inherit."""
        if not (rows and self.view.creates_deliveries):
            return {}
        ids = [from_text("dlv", row.original) if row.original else from_text("evt", row.event) for row in rows]
        names = self.tx.rows(sql("replay_copy_sequences"), (b"".join(ids),))
        return {
            row.number: sequence_id(row.tenant, row.handler, row.destination, name)
            for row, (name,) in zip(rows, names, strict=True)
            if name is not None
        }
