"""``redrive ledger verify``: recompute every delivery's state from its history and compare it with the stored state.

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
``blocked_us``       grant       time blocked by a lock or sequence, which extends the deadline and the due time
``blocked_at``       hold        set while blocked, when ``hold`` is not 0 and the deadline is suspended
``share``            route       derived from the tenant; 0 if enqueued by a release before 0.3.0
==================== =========== ==============================================================================

``priority`` has no history and is bounded by a CHECK constraint. ``stage``, ``parked``, ``limited``, ``is_watched`` and
``is_sensitive`` have none either: they direct claims and triggers. Starting a generation changes only ``disposition``,
``generation``, ``attempt``, ``max_attempts``, ``deadline_at``, ``available_at``, ``lane`` and ``hold``.

The other rules are:

- *identity*: identity, delivery and state rows match one to one, with no orphans. A purged delivery leaves only an
  identity row that is marked as purged.
- *numbering*, *budget*: each generation's attempts are numbered from 1 without gaps, up to its limit.
- *age*, *early*: no attempt starts or is scheduled at or after the deadline, and none starts before it is due.
- *terminal*: nothing follows a final state.
- *dead_letter*: each failed generation has one matching dead letter. A withdrawn generation has none.
- *clock*: no timestamp is in the future, unless an audited :func:`~redrive.ledger.integrity.clock_repair.repair_clock`
  explains it.
- *batch*: each batch's state and callbacks agree with its members, and workers will examine every open batch.
- *receiver_duplicate*: each destination's counter equals the number of its flagged attempts.
- *lease*, *repeat*, *event*, *policy*: these rows are complete and consistent.
- *payload*, *audit*: payloads match their hashes, and the audit hash chain is intact. A sensitive payload's hash needs
  a key, so only the time of its erasure is checked.
- *file*: the database's own integrity check passes. This runs only on request.

:mod:`redrive.ledger.integrity.ordering` lists the rules for locks and sequences. A parked flow, lock or sequence that
:mod:`redrive.ledger.lifecycle.unreachable` finds is reported as ``stuck``.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain
from typing import Any, Final

from redrive.domain.delivery import DeadLetterState, Disposition
from redrive.domain.envelope import payload_hash
from redrive.domain.identity import to_text
from redrive.domain.outcome import Flag
from redrive.domain.policy import ResolvedPolicy
from redrive.domain.sensitive import is_encrypted
from redrive.errors import ConfigError, InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.integrity import audit_chain, ordering
from redrive.ledger.integrity.batches import batch_problems
from redrive.ledger.integrity.fold import ConsistencyRules
from redrive.ledger.lifecycle import unreachable
from redrive.ledger.lifecycle.unreachable import WakeupKind
from redrive.ledger.records import Record, format_iso
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables.audit import CLOCK_REPAIRED
from redrive.ledger.tables.history import (
    ClockHistory,
    DeadLetter,
    DeliveryHistory,
    DeliveryRecord,
    DeliveryStateRecord,
    Generation,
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
    policies: dict[int, ResolvedPolicy]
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
        tables: list[Mapping[int, Any]] = [self.facts, self.states, self.attempts, self.generations, self.dead]
        tables += [self.transitions, self.repeats, self.totals]
        return self.purged.keys() - set().union(*tables)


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
    problems = _ProblemCollector()
    (max_seq, max_event), duplicates_before = ledger.read_sync(
        lambda tx: (tx.rows(sql("verify_top"))[0], _duplicate_counts(tx))
    )
    flagged_duplicates = Counter[str]()
    if quick_check:
        for line in ledger.check_structure():
            problems.add(None, "file", line)
    ledger.read_sync(lambda tx: _read_policies(tx, problems))
    checked = after = tombstones = 0
    while after < max_seq:
        batch = ledger.read_sync(lambda tx, after=after: _read_chunk(tx, after, chunk, max_seq))  # type: ignore[misc]
        checked += _check_chunk(batch, problems)
        _count_flagged(batch, flagged_duplicates)
        tombstones += len(batch.tombstones)
        after = batch.last
        if progress is not None:
            progress(after, max_seq + max_event)
    last: bytes | None = b""
    while last is not None:
        last, purged_count = ledger.read_sync(lambda tx, last=last: _check_orphans(tx, last, chunk, problems))  # type: ignore[misc]
        tombstones += purged_count
    # The counters include attempts of purged deliveries, whose tombstones may have been deleted too.
    tombstones += ledger.read_sync(lambda tx: tx.rows(sql("retention_state"))[0][2])
    _check_duplicate_counters(
        {} if tombstones else duplicates_before, flagged_duplicates, ledger.read_sync(_duplicate_counts), problems
    )
    for message in batch_problems(ledger):
        problems.add(None, "batch", message)
    after = 0
    while after < max_event:
        after = ledger.read_sync(lambda tx, after=after: _check_events(tx, after, chunk, problems)) or max_event  # type: ignore[misc]
        if progress is not None:
            progress(max_seq + min(after, max_event), max_seq + max_event)
    key_id: int | None = -1
    while key_id is not None:
        key_id = ledger.read_sync(lambda tx, after=key_id: _check_keys(tx, after, chunk, problems))  # type: ignore[misc]
    _check_wakeups(ledger, problems)
    _check_audit_log(ledger, problems)
    return IntegrityReport(checked, tuple(problems.problems), problems.total)


def _read_clock_history(tx: Tx) -> ClockHistory:
    repairs = tx.rows(sql("audit_repairs"), (CLOCK_REPAIRED,))
    return ClockHistory(tx.rows(sql("clock_read"))[0][0], [(old_time, new_time) for old_time, new_time in repairs])


def _read_policies(tx: Tx, problems: _ProblemCollector | None = None) -> dict[int, ResolvedPolicy]:
    policies = {}
    for version, spec in tx.rows(sql("verify_policies")):
        try:
            policies[version] = policy = ResolvedPolicy.from_spec(spec)
        except ConfigError as exc:
            if problems is not None:
                problems.add(None, "policy", f"policy {version} cannot be read: {exc}")
            continue
        if problems is not None and policy.version != version:
            problems.add(None, "policy", f"policy {version} was modified: its contents hash to {policy.version}")
    return policies


def _group_by_seq(rows: Sequence[Row], make_record: Callable[[Row], Any]) -> dict[int, list[Any]]:
    groups: dict[int, list[Any]] = {}
    for row in rows:
        groups.setdefault(row[0], []).append(make_record(row))
    return groups


def _read_chunk(tx: Tx, after: int, chunk: int, max_seq: int) -> _Chunk:
    """Read all rows of the next ``chunk`` deliveries after sequence number ``after``, and check their payloads."""
    prefer_index_scans(tx)
    last_seq = min(tx.rows(sql("verify_window"), (after, chunk, max_seq))[0][0], max_seq)
    seq_range = (after, last_seq)
    identities = tx.rows(sql("verify_identity"), seq_range)
    batch = _Chunk(
        last_seq,
        _read_clock_history(tx),
        _read_policies(tx),
        {row[0]: (row[1], row[2]) for row in identities},
        {row[0]: row[3] for row in identities if len(row) > 3 and row[3] is not None},
        {row[0]: DeliveryRecord._make(row) for row in tx.rows(sql("verify_delivery"), seq_range)},
        {row[0]: DeliveryStateRecord._make(row) for row in tx.rows(sql("verify_state"), seq_range)},
        _group_by_seq(tx.rows(sql("verify_attempt"), seq_range), StoredAttempt._make),
        _group_by_seq(tx.rows(sql("verify_generation"), seq_range), Generation._make),
        _group_by_seq(tx.rows(sql("verify_dead_letter"), seq_range), DeadLetter._make),
        _group_by_seq(tx.rows(sql("verify_transition"), seq_range), Transition._make),
        _group_by_seq(tx.rows(sql("verify_repeat"), seq_range), lambda row: (row[1], row[2], row[3])),
        {seq: (duplicates, conflicts) for seq, duplicates, conflicts in tx.rows(sql("verify_repeat_count"), seq_range)},
        tx.dialect == "postgres",
        {},
    )
    _check_payloads(tx, batch)
    return batch


def _payload_key_ranges(lengths: Sequence[tuple[int, int]]) -> Iterator[tuple[int, int]]:
    """Yield key ranges whose payloads fit in one read. An oversized payload gets a range of its own."""
    first: int | None = None
    last = batch_bytes = 0
    for key, length in lengths:
        if first is not None and batch_bytes + length > _PAYLOAD_BYTES:
            yield first, last
            first, batch_bytes = None, 0
        first = key if first is None else first
        last, batch_bytes = key, batch_bytes + length
    if first is not None:
        yield first, last


def _matches_hash(content_type: str, payload: bytes, digest: bytes) -> bool:
    return is_encrypted(content_type) or payload_hash(content_type, payload) == digest


def _check_payloads(tx: Tx, batch: _Chunk) -> None:
    """Check each payload in a chunk against its stored hash, and record mismatches in ``batch.broken``."""
    lengths = []
    for seq, facts in sorted(batch.facts.items()):
        identity_row = batch.identities.get(seq)
        if identity_row is None:
            continue
        is_shared = facts.event_seq is not None
        if is_encrypted(facts.content_type):
            _check_erasure(batch, facts)
        elif is_shared and facts.content_type == facts.event_content_type:
            # A shared event payload is hashed only once, in _events.
            if facts.event_hash != identity_row[1]:
                batch.broken[seq] = "the event's payload hash differs from the delivery's payload hash"
        elif not is_shared or facts.event_hash is not None:
            lengths.append((seq, facts.payload_length))
    for seq_range in _payload_key_ranges(lengths):
        for seq, content_type, payload in tx.rows(sql("verify_payload"), seq_range):
            if seq in batch.identities and not _matches_hash(content_type, payload, batch.identities[seq][1]):
                batch.broken[seq] = "the payload does not match its hash"


def _check_erasure(batch: _Chunk, facts: DeliveryRecord) -> None:
    """Check that a sensitive payload is kept while the delivery can run, and that a job's is erased afterwards."""
    state, dead_letters = batch.states.get(facts.seq), batch.dead.get(facts.seq, ())
    is_unfinished = state is not None and state.disposition <= Disposition.LEASED
    if is_unfinished or any(dead_letter.state == DeadLetterState.OPEN for dead_letter in dead_letters):
        if not facts.payload_length:
            batch.broken[facts.seq] = "the sensitive payload was erased although the delivery can still run"
    elif facts.payload_length and facts.event_seq is None:
        batch.broken[facts.seq] = "the sensitive payload of a finished job was not erased"


def _check_chunk(batch: _Chunk, problems: _ProblemCollector) -> int:
    """Run the consistency checks on a chunk of deliveries and return the number of deliveries in it."""
    complete_seqs = batch.identities.keys() & batch.facts.keys() & batch.states.keys()
    tables: dict[str, Any] = {
        "identity": batch.identities,
        "delivery": batch.facts,
        "delivery_state": batch.states,
        "attempt": batch.attempts,
        "generation": batch.generations,
        "dead_letter": batch.dead,
        "transition": batch.transitions,
        "repeat": batch.repeats.keys() | batch.totals.keys(),
    }
    all_seqs = set().union(*tables.values()) - batch.tombstones
    for seq in sorted(all_seqs):
        if seq not in complete_seqs:
            present_in = [name for name, rows in tables.items() if seq in rows]
            problems.add(_delivery_name(batch, seq), "identity", f"delivery {seq} is only in {', '.join(present_in)}")
            continue
        name = _delivery_name(batch, seq)
        facts = batch.facts[seq]
        if batch.identities[seq][0] != facts.delivery_id:
            problems.add(name, "identity", "identity and delivery disagree about the delivery ID")
        if seq in batch.purged:
            problems.add(
                name,
                "identity",
                f"the delivery is marked as purged at {format_iso(batch.purged[seq])} but still exists",
            )
        if facts.event_seq is not None and facts.event_hash is None:
            problems.add(name, "event", f"event {facts.event_seq} is missing from the ledger")
        if seq in batch.broken:
            problems.add(name, "payload", batch.broken[seq])
        entries = DeliveryHistory(
            facts,
            batch.states[seq],
            batch.attempts.get(seq, []),
            batch.generations.get(seq, []),
            batch.dead.get(seq, []),
            batch.transitions.get(seq, []),
            batch.repeats.get(seq, []),
            batch.totals.get(seq, (0, 0)),
            batch.racing,
        )
        for finding in ConsistencyRules(entries, batch.policies, batch.times).findings():
            problems.add(name, finding.rule, finding.message)
    return len(all_seqs)


def _delivery_name(batch: _Chunk, seq: int) -> str:
    if seq in batch.facts:
        return to_text("dlv", batch.facts[seq].delivery_id)
    if seq in batch.identities:
        return to_text("dlv", batch.identities[seq][0])
    return f"seq {seq}"


def _check_orphans(tx: Tx, after: bytes, chunk: int, problems: _ProblemCollector) -> tuple[bytes | None, int]:
    """Check that each ID in the next chunk of the ``identity`` table has a matching delivery or was purged.

    Returns the last ID checked and the number of purged deliveries (tombstones).

    Only PostgreSQL needs this pass, because its identity rows are not scanned by seq.
    """
    if tx.dialect == "sqlite":
        return None, 0
    prefer_index_scans(tx)
    rows = tx.rows(sql("verify_orphans"), (after, chunk))
    tombstones = 0
    for raw_id, seq, purged_at, delivery_id in rows:
        if delivery_id is not None and delivery_id != raw_id:
            problems.add(to_text("dlv", raw_id), "identity", "identity and delivery disagree about the delivery ID")
        elif delivery_id is None and purged_at is None:
            problems.add(to_text("dlv", raw_id), "identity", f"delivery {seq} has an identity row but no delivery row")
        tombstones += purged_at is not None
    return (rows[-1][0] if rows else None), tombstones


def _check_events(tx: Tx, after: int, chunk: int, problems: _ProblemCollector) -> int:
    """Check the next chunk of events. Return the last event's number, or 0 if there are no more."""
    prefer_index_scans(tx)
    times = _read_clock_history(tx)
    rows = tx.rows(sql("verify_event"), (after, chunk))
    hashes = {}
    for number, raw_id, digest, length, accepted_at, fan_out, deliveries, *retention in rows:
        name = to_text("evt", raw_id)
        purged_at, partly_purged = retention or (None, False)
        if purged_at is None:
            hashes[number] = digest, name
        elif length or (deliveries and tx.rows(sql("verify_event_erased"), (number,))[0][0]):
            text = f"{name} is marked as purged but still has {length} bytes and {deliveries} deliveries"
            problems.add(None, "event", text)
        # Retention deletes deliveries individually, and deletes the payload with the last one.
        if fan_out != deliveries and not (fan_out > deliveries and (partly_purged or purged_at is not None)):
            problems.add(
                None, "event", f"{name} was fanned out to {fan_out} destinations but has {deliveries} deliveries"
            )
        if times.is_in_future(accepted_at):
            problems.add(
                None, "clock", f"{name} is dated {format_iso(accepted_at)}, but ledger time is {format_iso(times.now)}"
            )
    for key_range in _payload_key_ranges([(row[0], row[3]) for row in rows]):
        for number, content_type, payload in tx.rows(sql("verify_event_payload"), key_range):
            digest, name = hashes.get(number, (None, ""))
            if digest is not None and not _matches_hash(content_type, payload, digest):
                problems.add(None, "payload", f"{name}: the payload does not match its hash")
    return int(rows[-1][0]) if rows else 0


def _check_keys(tx: Tx, after: int, chunk: int, problems: _ProblemCollector) -> int | None:
    """Check the next chunk of locks and sequences. Return the last key's ID, or None if there are no more."""
    last, violations = ordering.check_keys(tx, after, chunk, _read_clock_history(tx))
    for violation in violations:
        problems.add(*violation)
    return last


def _check_wakeups(ledger: Ledger, problems: _ProblemCollector) -> None:
    remedy = "its wake-up was lost; a running worker repairs that in about a minute"
    for wakeup in chain.from_iterable(unreachable.scan(ledger)):
        if wakeup.kind is WakeupKind.BATCH_WATCH:
            problems.add(None, "batch", f"batch {wakeup.subject} is open, but {remedy}")
        elif wakeup.kind is WakeupKind.TURN:
            problems.add(wakeup.subject, "stuck", f"the delivery's lock or sequence is free, but {remedy}")
        else:
            problems.add(wakeup.subject, "stuck", f"the delivery was parked behind a limit, and {remedy}")


def _duplicate_counts(tx: Tx) -> dict[str, int]:
    """Return each destination's counter of attempts that the receiver reported as duplicates."""
    return dict(tx.rows(sql("receiver_duplicates")))


def _count_flagged(batch: _Chunk, flagged: Counter[str]) -> None:
    """Add the chunk's receiver-reported duplicates to ``flagged``, by destination."""
    for seq, attempts in batch.attempts.items():
        count = sum(bool(attempt.flags & Flag.RECEIVER_DUPLICATE) for attempt in attempts)
        if count and seq in batch.facts:
            flagged[batch.facts[seq].destination] += count


def _check_duplicate_counters(
    before: dict[str, int], flagged: dict[str, int], after: dict[str, int], problems: _ProblemCollector
) -> None:
    """Check each destination's duplicate counter against the number of attempts flagged as duplicates.

    The counter can grow during the scan, so that number must lie between its values ``before`` and ``after``.
    """
    for name in sorted(flagged.keys() | after.keys()):
        low, count, high = before.get(name, 0), flagged.get(name, 0), after.get(name, 0)
        if not low <= count <= high:
            text = f"the duplicate counter of {name} is {high}, but {count} attempts are flagged as duplicates"
            problems.add(None, "receiver_duplicate", text)


def _check_audit_log(ledger: Ledger, problems: _ProblemCollector) -> None:
    for problem in audit_chain.verify_chain(ledger).wrong:
        problems.add(None, "audit", problem.message)
    times, latest = ledger.read_sync(lambda tx: (_read_clock_history(tx), tx.rows(sql("verify_latest"))[0][0]))
    if times.is_in_future(latest):
        problems.add(
            None,
            "clock",
            f"a worker or audit row is dated {format_iso(latest)}, but ledger time is {format_iso(times.now)}",
        )
