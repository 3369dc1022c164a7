"""``redrive verify``: recompute every delivery's state from its history and compare it with the stored state.

The history consists of the delivery row (generation 0), later generations, attempts, transitions, dead letters, and the
lease columns of the state row (``leased_by``, ``leased_until``, ``started_at``). Each chunk of deliveries is read in
one snapshot, so workers can keep running.

These columns of ``delivery_state`` are checked:

==================== =========== ==============================================================================
column               rule        expected value
==================== =========== ==============================================================================
``disposition``      disposition final state of the latest generation; otherwise ``leased`` or ``waiting``
``generation``       grant       number of the latest generation row, or 0
``max_attempts``     grant       attempt limit of the latest generation
``deadline_at``      grant       deadline of the latest generation, plus its ``age_extended`` entries
``attempt``          attempt     counted attempts of the latest generation, plus 1 if leased
``fence``            fence       attempts and deferrals of all generations, plus 1 if leased
``deferrals``        fence       leases since the last attempt, excluding the current lease
``own_faults``       deferrals   deferrals since the last attempt with category ``own_fault``
``available_at``     available   last ``next_at``, ``rescheduled`` or ``first_due_at``; at least a deferral's delay
``lane``             lane        ``retry`` after a scheduled retry; else ``redrive`` if replayed, or ``fresh``
``hold``             hold        ``first_hold``, or the last hold, release, deferral or attempt; 0 unless waiting
``last_category``    category    category of the last attempt, deferral, expiry or accepted late outcome
``ambiguous``        ambiguous   an attempt may have taken effect, with no later success or ``ruled_out``
``cancel_requested`` cancel      the transitions include a cancellation request
``route``, ``flow``  route       derived from handler, envelope version, destination and tenant
``share``            route       derived from the tenant; 0 if enqueued by a release before 0.3.0
==================== =========== ==============================================================================

``priority`` has no history and is bounded by a CHECK constraint. ``stage`` is only a hint for claims. Starting a
generation changes only ``disposition``, ``generation``, ``attempt``, ``max_attempts``, ``deadline_at``,
``available_at``, ``lane`` and ``hold``.

The other rules are:

- *identity*: identity, delivery and state rows match one to one, with no orphans. A purged delivery leaves only an
  identity row that is marked as purged.
- *numbering*, *budget*: each generation's attempts are numbered from 1 without gaps, up to its limit.
- *age*, *early*: no attempt starts or is scheduled at or after the deadline, and none starts before it is due.
- *terminal*: nothing follows a final state.
- *dead_letter*: each failed generation has one matching dead letter. A withdrawn generation has none.
- *clock*: no timestamp is in the future, unless an audited :func:`~redrive.ledger.integrity.clock_repair.repair_clock`
  explains it.
- *receiver_duplicate*: each destination's counter equals the number of its flagged attempts.
- *lease*, *repeat*, *event*, *policy*: these rows are complete and consistent.
- *payload*, *audit*: payloads match their hashes, and the audit hash chain is intact.
- *file*: the database's own integrity check passes. This runs only on request.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from redrive.domain.envelope import payload_hash
from redrive.domain.identity import to_text
from redrive.domain.outcome import Flag
from redrive.domain.policy import Policy
from redrive.errors import ConfigError, InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.integrity import audit_chain as chain
from redrive.ledger.integrity.clock_repair import ClockRepair as ClockRepair
from redrive.ledger.integrity.clock_repair import repair_clock as repair_clock
from redrive.ledger.integrity.fold import ConsistencyRules
from redrive.ledger.records import Record, iso
from redrive.ledger.statements import sql, steady
from redrive.ledger.tables.audit import CLOCK_REPAIRED
from redrive.ledger.tables.history import (
    ClockHistory,
    DeadLetter,
    DeliveryHistory,
    DeliveryRecord,
    DeliveryStateRecord,
    Generation,
    RuleViolation,
    StoredAttempt,
    Transition,
)
from redrive.ledger.tx import Row, Tx

MAX_PROBLEMS: Final = 200
"""Maximum number of problems listed in a report. The rest are only counted."""

_PAYLOAD_BYTES: Final = 4 * 1024 * 1024
Progress = Callable[[int, int], None]
"""A progress callback that receives the amount of work done and the total."""


@dataclass(frozen=True, slots=True)
class IntegrityProblem(Record):
    """One violation of a consistency rule."""

    delivery: str | None
    """The delivery ID (``dlv_...``), or None if the problem is not specific to one delivery."""
    rule: str
    message: str


@dataclass(frozen=True, slots=True)
class IntegrityReport(Record):
    """The result of verifying the ledger."""

    checked: int
    """Number of deliveries checked."""
    problems: tuple[IntegrityProblem, ...]
    """The first :data:`MAX_PROBLEMS` problems found."""
    total: int
    """Total number of problems found."""

    @property
    def ok(self) -> bool:
        """Whether no problems were found."""
        return not self.total


@dataclass(slots=True)
class _ProblemCollector:
    problems: list[IntegrityProblem] = field(default_factory=list)
    total: int = 0

    def add(self, delivery: str | None, rule: str, message: str) -> None:
        self.total += 1
        if len(self.problems) < MAX_PROBLEMS:
            self.problems.append(IntegrityProblem(delivery, rule, message))


@dataclass(slots=True)
class _Chunk:
    """All rows for a range of deliveries, read in one snapshot."""

    last: int
    times: ClockHistory
    policies: dict[int, Policy]
    identities: dict[int, tuple[bytes, bytes]]
    purged: dict[int, int]
    """Purge time of each purged delivery, by seq."""
    facts: dict[int, DeliveryRecord]
    states: dict[int, DeliveryStateRecord]
    attempts: dict[int, list[StoredAttempt]]
    generations: dict[int, list[Generation]]
    dead: dict[int, list[DeadLetter]]
    transitions: dict[int, list[Transition]]
    repeats: dict[int, list[tuple[int, int, str]]]
    totals: dict[int, tuple[int, int]]
    racing: bool
    """Whether concurrent transactions can record duplicate enqueues."""
    broken: dict[int, str]
    """Error messages for payloads that do not match their hash, by seq."""

    @property
    def tombstones(self) -> set[int]:
        """The sequence numbers of purged deliveries of which only the ID remains, for deduplication."""
        left: list[Mapping[int, Any]] = [self.facts, self.states, self.attempts, self.generations, self.dead]
        left += [self.transitions, self.repeats, self.totals]
        return self.purged.keys() - set().union(*left)


def verify(
    ledger: Ledger,
    progress: Progress | None = None,
    chunk: int = 2000,
    *,
    quick_check: bool = False,
) -> IntegrityReport:
    """Check all rules listed in the module docstring, without writing or blocking workers.

    ``chunk`` is the number of deliveries read per snapshot. ``quick_check`` also runs the database's own integrity
    check, if it has one. On SQLite, that holds one snapshot open while it reads the whole file.
    """
    if chunk < 1:
        raise InvalidInput("chunk must be 1 or more", param="chunk")
    found = _ProblemCollector()
    (top, top_event), counted = ledger.read_sync(lambda tx: (tx.rows(sql("verify_top"))[0], _duplicate_counts(tx)))
    flagged: dict[str, int] = {}
    if quick_check:
        for line in ledger.check_structure():
            found.add(None, "file", line)
    ledger.read_sync(lambda tx: _policies(tx, found))
    checked = after = tombstones = 0
    while after < top:
        part = ledger.read_sync(lambda tx, after=after: _read(tx, after, chunk, top))  # type: ignore[misc]
        checked += _check(part, found)
        _count_flagged(part, flagged)
        tombstones += len(part.tombstones)
        after = part.last
        if progress is not None:
            progress(after, top + top_event)
    last: bytes | None = b""
    while last is not None:
        last, passed = ledger.read_sync(lambda tx, last=last: _orphans(tx, last, chunk, found))  # type: ignore[misc]
        tombstones += passed
    # The counters include attempts of purged deliveries, whose tombstones may have been deleted too.
    tombstones += ledger.read_sync(lambda tx: tx.rows(sql("retention_state"))[0][2])
    _receiver_duplicates({} if tombstones else counted, flagged, ledger.read_sync(_duplicate_counts), found)
    after = 0
    while after < top_event:
        after = ledger.read_sync(lambda tx, after=after: _events(tx, after, chunk, found)) or top_event  # type: ignore[misc]
        if progress is not None:
            progress(top + min(after, top_event), top + top_event)
    _audit(ledger, found)
    return IntegrityReport(checked, tuple(found.problems), found.total)


def _times(tx: Tx) -> ClockHistory:
    repairs = tx.rows(sql("audit_repairs"), (CLOCK_REPAIRED,))
    return ClockHistory(tx.rows(sql("clock_read"))[0][0], [(was, to) for was, to in repairs])


def _policies(tx: Tx, found: _ProblemCollector | None = None) -> dict[int, Policy]:
    policies = {}
    for version, spec in tx.rows(sql("verify_policies")):
        try:
            policies[version] = policy = Policy.from_spec(spec)
        except ConfigError as exc:
            if found is not None:
                found.add(None, "policy", f"policy {version} cannot be read: {exc}")
            continue
        if found is not None and policy.version != version:
            found.add(None, "policy", f"policy {version} was modified: its contents hash to {policy.version}")
    return policies


def _grouped(rows: Sequence[Row], make: Callable[[Row], Any]) -> dict[int, list[Any]]:
    groups: dict[int, list[Any]] = {}
    for row in rows:
        groups.setdefault(row[0], []).append(make(row))
    return groups


def _read(tx: Tx, after: int, chunk: int, top: int) -> _Chunk:
    steady(tx)
    last = min(tx.rows(sql("verify_window"), (after, chunk, top))[0][0], top)
    span = (after, last)
    identities = tx.rows(sql("verify_identity"), span)
    part = _Chunk(
        last,
        _times(tx),
        _policies(tx),
        {row[0]: (row[1], row[2]) for row in identities},
        {row[0]: row[3] for row in identities if len(row) > 3 and row[3] is not None},
        {row[0]: DeliveryRecord._make(row) for row in tx.rows(sql("verify_delivery"), span)},
        {row[0]: DeliveryStateRecord._make(row) for row in tx.rows(sql("verify_state"), span)},
        _grouped(tx.rows(sql("verify_attempt"), span), StoredAttempt._make),
        _grouped(tx.rows(sql("verify_generation"), span), Generation._make),
        _grouped(tx.rows(sql("verify_dead_letter"), span), DeadLetter._make),
        _grouped(tx.rows(sql("verify_transition"), span), Transition._make),
        _grouped(tx.rows(sql("verify_repeat"), span), lambda row: (row[1], row[2], row[3])),
        {seq: (duplicates, conflicts) for seq, duplicates, conflicts in tx.rows(sql("verify_repeat_count"), span)},
        tx.dialect == "postgres",
        {},
    )
    _payloads(tx, part)
    return part


def _batches(lengths: Sequence[tuple[int, int]]) -> Iterator[tuple[int, int]]:
    """Yield key ranges whose payloads fit in one read. An oversized payload gets a range of its own."""
    first: int | None = None
    last = held = 0
    for key, length in lengths:
        if first is not None and held + length > _PAYLOAD_BYTES:
            yield first, last
            first, held = None, 0
        first = key if first is None else first
        last, held = key, held + length
    if first is not None:
        yield first, last


def _payloads(tx: Tx, part: _Chunk) -> None:
    lengths = []
    for seq, facts in sorted(part.facts.items()):
        known = part.identities.get(seq)
        if known is None:
            continue
        shared = facts.event_seq is not None
        if shared and facts.content_type == facts.event_content_type:
            # A shared event payload is hashed only once, in _events.
            if facts.event_hash != known[1]:
                part.broken[seq] = "the event's payload hash differs from the delivery's payload hash"
        elif not shared or facts.event_hash is not None:
            lengths.append((seq, facts.payload_length))
    for span in _batches(lengths):
        for seq, content_type, payload in tx.rows(sql("verify_payload"), span):
            if seq in part.identities and payload_hash(content_type, payload) != part.identities[seq][1]:
                part.broken[seq] = "the payload does not match its hash"


def _check(part: _Chunk, found: _ProblemCollector) -> int:
    """Run the consistency checks on a chunk of deliveries and return the number of deliveries in it."""
    whole = part.identities.keys() & part.facts.keys() & part.states.keys()
    tables: dict[str, Any] = {
        "identity": part.identities,
        "delivery": part.facts,
        "delivery_state": part.states,
        "attempt": part.attempts,
        "generation": part.generations,
        "dead_letter": part.dead,
        "transition": part.transitions,
        "repeat": part.repeats.keys() | part.totals.keys(),
    }
    every = set().union(*tables.values()) - part.tombstones
    for seq in sorted(every):
        if seq not in whole:
            have = [name for name, rows in tables.items() if seq in rows]
            found.add(_name(part, seq), "identity", f"delivery {seq} is only in {', '.join(have)}")
            continue
        name = _name(part, seq)
        facts = part.facts[seq]
        if part.identities[seq][0] != facts.delivery_id:
            found.add(name, "identity", "identity and delivery disagree about the delivery ID")
        if seq in part.purged:
            found.add(name, "identity", f"the delivery is marked as purged at {iso(part.purged[seq])} but still exists")
        if facts.event_seq is not None and facts.event_hash is None:
            found.add(name, "event", f"event {facts.event_seq} is missing from the ledger")
        if seq in part.broken:
            found.add(name, "payload", part.broken[seq])
        entries = DeliveryHistory(
            facts,
            part.states[seq],
            part.attempts.get(seq, []),
            part.generations.get(seq, []),
            part.dead.get(seq, []),
            part.transitions.get(seq, []),
            part.repeats.get(seq, []),
            part.totals.get(seq, (0, 0)),
            part.racing,
        )
        for finding in _findings(entries, part):
            found.add(name, finding.rule, finding.message)
    return len(every)


def _findings(entries: DeliveryHistory, part: _Chunk) -> Iterator[RuleViolation]:
    yield from ConsistencyRules(entries, part.policies, part.times).findings()


def _name(part: _Chunk, seq: int) -> str:
    if seq in part.facts:
        return to_text("dlv", part.facts[seq].delivery_id)
    if seq in part.identities:
        return to_text("dlv", part.identities[seq][0])
    return f"seq {seq}"


def _orphans(tx: Tx, after: bytes, chunk: int, found: _ProblemCollector) -> tuple[bytes | None, int]:
    """Check that each ID in the next chunk of the ``identity`` table has a matching delivery or was purged.

    Returns the last ID checked and the number of purged deliveries (tombstones).

    Only PostgreSQL needs this pass, because its identity rows are not scanned by seq.
    """
    if tx.dialect == "sqlite":
        return None, 0
    steady(tx)
    rows = tx.rows(sql("verify_orphans"), (after, chunk))
    tombstones = 0
    for raw, seq, purged_at, known in rows:
        if known is not None and known != raw:
            found.add(to_text("dlv", raw), "identity", "identity and delivery disagree about the delivery ID")
        elif known is None and purged_at is None:
            found.add(to_text("dlv", raw), "identity", f"delivery {seq} has an identity row but no delivery row")
        tombstones += purged_at is not None
    return (rows[-1][0] if rows else None), tombstones


def _events(tx: Tx, after: int, chunk: int, found: _ProblemCollector) -> int:
    """Check the next chunk of events. Return the last event's number, or 0 if there are no more."""
    steady(tx)
    times = _times(tx)
    rows = tx.rows(sql("verify_event"), (after, chunk))
    hashes = {}
    for number, raw, digest, length, accepted_at, fan_out, deliveries, *retention in rows:
        name = to_text("evt", raw)
        purged_at, taken = retention or (None, False)
        if purged_at is None:
            hashes[number] = digest, name
        elif length or deliveries:
            text = f"{name} is marked as purged but still has {length} bytes and {deliveries} deliveries"
            found.add(None, "event", text)
        # Retention deletes deliveries individually, and deletes the payload with the last one.
        if fan_out != deliveries and not (fan_out > deliveries and (taken or purged_at is not None)):
            found.add(None, "event", f"{name} was fanned out to {fan_out} destinations but has {deliveries} deliveries")
        if times.future(accepted_at):
            found.add(None, "clock", f"{name} is dated {iso(accepted_at)}, but ledger time is {iso(times.now)}")
    for span in _batches([(row[0], row[3]) for row in rows]):
        for number, content_type, payload in tx.rows(sql("verify_event_payload"), span):
            digest, name = hashes.get(number, (None, ""))
            if digest is not None and payload_hash(content_type, payload) != digest:
                found.add(None, "payload", f"{name}: the payload does not match its hash")
    return int(rows[-1][0]) if rows else 0


def _duplicate_counts(tx: Tx) -> dict[str, int]:
    """Return each destination's counter of attempts that the receiver reported as duplicates."""
    return dict(tx.rows(sql("receiver_duplicates")))


def _count_flagged(part: _Chunk, flagged: dict[str, int]) -> None:
    """Add the chunk's receiver-reported duplicates to ``flagged``, by destination."""
    for seq, attempts in part.attempts.items():
        count = sum(bool(attempt.flags & Flag.RECEIVER_DUPLICATE) for attempt in attempts)
        if count and seq in part.facts:
            destination = part.facts[seq].destination
            flagged[destination] = flagged.get(destination, 0) + count


def _receiver_duplicates(
    before: dict[str, int], flagged: dict[str, int], after: dict[str, int], found: _ProblemCollector
) -> None:
    """Check each destination's duplicate counter against the number of attempts flagged as duplicates.

    The counter can grow during the scan, so that number must lie between its values ``before`` and ``after``.
    """
    for name in sorted(flagged.keys() | after.keys()):
        low, count, high = before.get(name, 0), flagged.get(name, 0), after.get(name, 0)
        if not low <= count <= high:
            text = f"the duplicate counter of {name} is {high}, but {count} attempts are flagged as duplicates"
            found.add(None, "receiver_duplicate", text)


def _audit(ledger: Ledger, found: _ProblemCollector) -> None:
    for wrong in chain.examine(ledger).wrong:
        found.add(None, "audit", wrong.message)
    times, latest = ledger.read_sync(lambda tx: (_times(tx), tx.rows(sql("verify_latest"))[0][0]))
    if times.future(latest):
        found.add(None, "clock", f"a worker or audit row is dated {iso(latest)}, but ledger time is {iso(times.now)}")
