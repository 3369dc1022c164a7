"""Stores a batch of a broker's dead letters, linking each to the replay in which it failed again."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from redrive.bridge.letters.formats import UNKNOWN_ORIGIN, BrokerDeadLetter
from redrive.bridge.letters.source import DeadLetterSource
from redrive.bridge.message import CONTENT_TYPE
from redrive.bridge.settings import QueueSettings
from redrive.domain import identity
from redrive.domain.delivery import AcceptResult, DeadLetterCause, Disposition, NewDelivery
from redrive.domain.envelope import payload_hash
from redrive.domain.outcome import Category
from redrive.errors import Conflict
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.close import bury, end_waiting, note, state_of
from redrive.ledger.queries.ambiguity import IMPORTED
from redrive.ledger.statements import sql, steady
from redrive.ledger.tables import foreign_letters
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tx import Tx

COUNTS: Final = ("imported", "failed_again", "possible_copies", "unknown_origin", "assumed_origin", "already_imported")
"""The counts that an import reports. The middle three are included in ``imported``."""
_TENANT: Final = "default"


class _Lineage(NamedTuple):
    parent: int | None = None
    replays: int = 0


class _PendingImport(NamedTuple):
    """A letter that is about to be inserted."""

    letter: BrokerDeadLetter
    queue: QueueSettings
    ordinal: int
    copy_of: _Lineage | None
    """For a possible copy, the lineage of the identical letter."""


def store(
    tx: Tx, now: int, ledger: Ledger, source: DeadLetterSource, letters: Sequence[BrokerDeadLetter], actor: str
) -> Counter[str]:
    """Create a dead delivery for each new letter, and return the :data:`COUNTS`."""
    steady(tx)
    for queue in source.origins:
        tx.rows(sql("foreign_queue_lock"), (queue.name,))
    entries = _new_entries(tx, source, letters)
    counts = Counter(imported=len(entries), already_imported=len(letters) - len(entries))
    if not entries:
        return counts
    if any(entry.letter.origin not in (entry.queue.queue, UNKNOWN_ORIGIN) for entry in entries):
        foreign_letters.save_topology(tx, source.key, replace(foreign_letters.topology(tx, source.key), shared=True))
    for entry, made in zip(entries, ledger.accept_own(tx, now, [_delivery(one) for one in entries]), strict=True):
        if made.decided is not AcceptResult.CREATED:
            raise Conflict(f"a message has the key of delivery {identity.to_text('dlv', made.delivery_id)}")
        lineage = _lineage(tx, source, entry) if entry.copy_of is None else entry.copy_of
        _dead_letter(tx, now, made.seq, entry, lineage, actor)
        counts["failed_again"] += lineage.parent is not None
        counts["possible_copies"] += entry.copy_of is not None
        counts["unknown_origin"] += entry.letter.origin != entry.queue.queue
        is_assumed = entry.letter.origin == entry.queue.queue and entry.letter.doubt is not None
        counts["assumed_origin"] += is_assumed and not entry.queue.default_origin
    append_audit(tx, now, actor, "queue.imported", f"destination {source.queue.name}", after=json.dumps(+counts))
    return counts


def _new_entries(tx: Tx, source: DeadLetterSource, letters: Sequence[BrokerDeadLetter]) -> list[_PendingImport]:
    """Skip the letters that are certainly stored, and number the identical ones.

    Identical messages within a batch are never copies of each other, since the broker handed out both at once.
    """
    entries = []
    seen = Counter[str]()
    for letter in letters:
        queue = source.owner(letter.origin)
        known = tx.rows(sql("foreign_known"), (queue.name, letter.foreign_id))
        # An interrupted import of a sibling stored the letter there if its origin was unknown.
        for sibling in source.origins if letter.redelivered else ():
            known = known or tx.rows(sql("foreign_known"), (sibling.name, letter.foreign_id))
        if letter.unique and (known or seen[letter.foreign_id]):
            continue
        seen[letter.foreign_id] += 1
        ordinal, parent, replays = known[0] if known else (0, None, 0)
        copy_of = _Lineage(parent, replays) if known and letter.redelivered else None
        entries.append(_PendingImport(letter, queue, ordinal + seen[letter.foreign_id], copy_of))
    return entries


def _delivery(entry: _PendingImport) -> NewDelivery:
    letter, queue = entry.letter, entry.queue
    key = f"imported:{letter.foreign_id}:{entry.ordinal}"
    return NewDelivery(
        delivery_id=identity.delivery_id(queue.handler, _TENANT, key),
        handler=queue.handler,
        tenant=_TENANT,
        destination=queue.name,
        policy=queue.policy,
        payload_hash=payload_hash(CONTENT_TYPE, letter.payload),
        payload=letter.payload,
        content_type=CONTENT_TYPE,
        scope=letter.task,
        key_text=key,
    )


def _lineage(tx: Tx, source: DeadLetterSource, entry: _PendingImport) -> _Lineage:
    """Find the replayed letter that has now failed again. The body is compared only if the message has no ID."""
    letter = entry.letter

    def parent(statement: str, *parameters: object) -> _Lineage | None:
        for seq, replays in tx.rows(sql(statement), parameters):
            # A consumer can forward the message with its IDs, and a failure downstream is not the replay's.
            if letter.origin in (UNKNOWN_ORIGIN, foreign_letters.find(tx, [seq])[seq].origin):
                return _Lineage(seq, replays + 1)
        return None

    lineage = parent("foreign_parent_by_id", letter.sent_as) if letter.sent_as else None
    for queue in source.origins:  # the parent can be stored under a sibling of its origin
        if letter.job_id:
            lineage = lineage or parent("foreign_parent_by_job", queue.name, letter.job_id)
        elif not letter.sent_as:
            lineage = lineage or parent("foreign_parent_by_body", queue.name, letter.body_hash)
    return lineage or _Lineage()


def _dead_letter(tx: Tx, now: int, seq: int, entry: _PendingImport, lineage: _Lineage, actor: str) -> None:
    """End a new delivery as a dead letter before any worker can see it."""
    letter = entry.letter
    state = state_of(tx, seq)
    assert state is not None  # inserted by this transaction
    category = letter.reason if entry.copy_of is None else Category.POSSIBLE_COPY
    note(tx, now, seq, IMPORTED, 0, 0, category, str(actor), _describe(tx, letter, lineage))
    end_waiting(tx, seq, state, Disposition.DEAD, category, ambiguous=True)
    bury(tx, now, seq, state, DeadLetterCause.IMPORTED, category, ambiguous=True)
    identifiers = (entry.queue.name, letter.origin, letter.foreign_id, entry.ordinal, letter.job_id, letter.body_hash)
    tx.post(sql("foreign_insert"), (seq, *identifiers, letter.reason, letter.task, letter.expires_at, *lineage))


def _describe(tx: Tx, letter: BrokerDeadLetter, lineage: _Lineage) -> str:
    """Write the import's line in the delivery's timeline."""
    what = f"task {letter.task}" if letter.task else "the message"
    where = "an unknown queue" if letter.origin == UNKNOWN_ORIGIN else f"queue {letter.origin}"
    text = f"{what} failed in {where} ({letter.reason})"
    if lineage.parent is not None:
        text += f" after replay {lineage.replays}"
        for row in tx.rows(sql("delivery_named"), (lineage.parent,)):  # none after a purge
            text += f", sent as {identity.to_text('dlv', bytes(row[0]))}"
    if letter.doubt:
        text += f"; the queue is {'unknown' if letter.origin == UNKNOWN_ORIGIN else 'assumed'} because {letter.doubt}"
    return text
