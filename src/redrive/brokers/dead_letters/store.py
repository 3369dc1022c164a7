"""Stores a batch of a broker's dead letters, linking each to the replay in which it failed again."""

import json
import logging
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from redrive.brokers.dead_letters.formats import BrokerDeadLetter, parse_delivery_id
from redrive.brokers.dead_letters.source import DeadLetterSource
from redrive.brokers.dead_letters.task_failures import TaskFailureBatch
from redrive.brokers.settings import QueueSettings
from redrive.domain import identity
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.celery_message import CAPTURED_VERSION
from redrive.domain.delivery import AcceptResult, DeadLetterCause, Disposition, NewDelivery, ReasonCode
from redrive.domain.envelope import CURRENT_VERSION, payload_hash
from redrive.domain.message import CONTENT_TYPE, ID_HEADER, decode
from redrive.domain.ordering import Ordering
from redrive.domain.outcome import Category
from redrive.domain.stack import stack_id
from redrive.errors import Conflict
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.close import finish_waiting, insert_dead_letter, lock_state
from redrive.ledger.lifecycle.enrolment import enrol_deliveries, load_ordering
from redrive.ledger.lifecycle.task_letters import lock_queues
from redrive.ledger.lifecycle.transitions import record_consumer_failure, record_transition
from redrive.ledger.queries.ambiguity import IMPORTED
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import foreign_letters, message_tombstones
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.foreign_letters import UNKNOWN_ORIGIN
from redrive.ledger.tables.foreign_tasks import CHORD_NOTE, key_of
from redrive.ledger.tables.stacks import store_stack
from redrive.ledger.tx import Tx

COUNTS: Final = ("imported", "failed_again", "possible_copies", "unknown_origin", "assumed_origin", "already_imported")
"""The counts that an import reports. The middle three are included in ``imported``."""
_log = logging.getLogger("redrive.bridge")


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
    task_key: str | None


def store(
    tx: Tx, now: int, ledger: Ledger, source: DeadLetterSource, letters: Sequence[BrokerDeadLetter], actor: str
) -> Counter[str]:
    """Store each new broker dead letter as a dead-lettered delivery, and return the import's :data:`COUNTS`."""
    counts = insert_dead_letters(tx, now, ledger, source, letters, actor)
    if counts["imported"]:
        append_audit(tx, now, actor, "queue.imported", f"destination {source.queue.name}", after=json.dumps(+counts))
    return counts


def insert_dead_letters(
    tx: Tx, now: int, ledger: Ledger, source: DeadLetterSource, letters: Sequence[BrokerDeadLetter], actor: str
) -> Counter[str]:
    """Store dead letters like :func:`store`, but without an audit entry."""
    prefer_index_scans(tx)
    lock_queues(tx, (queue.name for queue in source.origins))
    entries = _without_erased(tx, _new_entries(tx, source, letters))
    tasks = TaskFailureBatch(tx, now, [(entry.task_key, entry.letter) for entry in entries if entry.task_key])
    entries = [
        entry for entry in entries if not entry.task_key or tasks.admit(entry.task_key, entry.letter, entry.queue)
    ]
    counts = Counter(imported=len(entries), already_imported=len(letters) - len(entries))
    if not entries:
        tasks.finish({}, source.queue.kind)
        return counts
    if any(entry.letter.origin not in (entry.queue.queue, UNKNOWN_ORIGIN) for entry in entries):
        foreign_letters.save_topology(tx, source.key, replace(foreign_letters.topology(tx, source.key), shared=True))
    stored: list[tuple[int, _PendingImport, _Lineage]] = []
    for entry, result in zip(
        entries, ledger.accept_own(tx, now, [_to_delivery(entry) for entry in entries]), strict=True
    ):
        if result.decided is not AcceptResult.CREATED:
            raise Conflict(f"a message has the key of delivery {identity.to_text('dlv', result.delivery_id)}")
        lineage = _find_lineage(tx, source, entry, tasks) if entry.copy_of is None else entry.copy_of
        _record_import(tx, result.seq, entry, lineage)
        stored.append((result.seq, entry, lineage))
    enrol_deliveries(
        tx,
        [
            (seq, entry.letter.tenant, _group_ordering(tx, entry.letter.group, lineage))
            for seq, entry, lineage in stored
            if entry.queue.is_fifo and entry.letter.group
        ],
    )
    for seq, entry, lineage in stored:
        _record_dead_letter(tx, now, seq, entry, lineage, actor)
        counts["failed_again"] += lineage.parent is not None
        counts["possible_copies"] += entry.copy_of is not None
        counts["unknown_origin"] += entry.letter.origin != entry.queue.queue
        is_assumed = entry.letter.origin == entry.queue.queue and entry.letter.doubt is not None
        counts["assumed_origin"] += is_assumed and not entry.queue.default_origin
    tasks.finish({entry.task_key: seq for seq, entry, _ in stored if entry.task_key}, source.queue.kind)
    # In sorted order, as workers store them, so that concurrent transactions cannot deadlock.
    for stack, seq in sorted({entry.letter.failure.stack or "": seq for seq, entry, _ in stored}.items()):
        store_stack(tx, now, seq, stack or None)
    return counts


def _new_entries(tx: Tx, source: DeadLetterSource, dead_letters: Sequence[BrokerDeadLetter]) -> list[_PendingImport]:
    """Return the dead letters to insert, skipping erased ones and those whose unique broker ID was already imported.

    Where the ID is only a hash, identical messages are kept and numbered. One is marked as a possible copy if the
    broker redelivered it and it matches a stored message, but never because of another message in the same batch.
    """
    entries = []
    batch_counts = Counter[str]()
    siblings = [name for name, queue in foreign_letters.queues(tx).items() if queue.source == source.key]
    for dead_letter in dead_letters:
        queue = source.owner(dead_letter.origin)
        stored_rows = tx.rows(sql("foreign_known"), (queue.name, dead_letter.foreign_id))
        # An earlier import may have stored it under any name that the source has had, as before a table was renamed.
        for sibling in siblings if dead_letter.redelivered else ():
            stored_rows = stored_rows or tx.rows(sql("foreign_known"), (sibling, dead_letter.foreign_id))
        if dead_letter.unique and (stored_rows or batch_counts[dead_letter.foreign_id]):
            continue
        if (tenant := _find_sender_tenant(tx, queue, dead_letter)) == message_tombstones.ERASED:
            continue
        batch_counts[dead_letter.foreign_id] += 1
        ordinal, parent, replays = stored_rows[0] if stored_rows else (0, None, 0)
        copy_of = _Lineage(parent, replays) if stored_rows and dead_letter.redelivered else None
        if source.key != foreign_letters.CAPTURED and tenant:
            dead_letter = replace(dead_letter, tenant=tenant)
        key = dead_letter.job_id and key_of(queue.name, dead_letter.origin, dead_letter.tenant, dead_letter.payload)
        ordinal += batch_counts[dead_letter.foreign_id]
        entries.append(_PendingImport(dead_letter, queue, ordinal, copy_of, key))
    return entries


def _without_erased(tx: Tx, entries: list[_PendingImport]) -> list[_PendingImport]:
    """Drop the messages that started or failed before their tenant's erasure finished, and warn of later ones."""
    tenants = sorted({entry.letter.tenant for entry in entries} - {DEFAULT_TENANT})
    erased_at: dict[str, int | None] = dict(tx.rows(sql("tenants_erased"), (json.dumps(tenants),)) if tenants else ())

    def is_erased(letter: BrokerDeadLetter) -> bool:
        finished_at = erased_at.get(letter.tenant, 0)
        return finished_at is None or 0 < (letter.started_at or letter.failure.at or 0) <= finished_at

    admitted = [entry for entry in entries if not is_erased(entry.letter)]
    for tenant in erased_at.keys() & {entry.letter.tenant for entry in admitted}:
        _log.warning("importing new dead letters of the erased tenant %s; to delete them, erase it again", tenant)
    return admitted


def _find_sender_tenant(tx: Tx, queue: QueueSettings, dead_letter: BrokerDeadLetter) -> str | None:
    """Return the result of :func:`message_tombstones.find_tenant` for a message that has a delivery ID."""
    is_job_id = queue.kind == "bullmq"  # a BullMQ job has no headers
    if (sent_as := parse_delivery_id(dead_letter.key) if is_job_id else dead_letter.sent_as) is None:
        return None
    return message_tombstones.find_tenant(tx, sent_as, decode(dead_letter.payload).body, is_job_id=is_job_id)


def _to_delivery(entry: _PendingImport) -> NewDelivery:
    dead_letter, queue = entry.letter, entry.queue
    key = f"imported:{dead_letter.foreign_id}:{entry.ordinal}"
    return NewDelivery(
        delivery_id=identity.delivery_id(queue.handler, dead_letter.tenant, key),
        handler=queue.handler,
        tenant=dead_letter.tenant,
        destination=queue.name,
        policy=queue.policy,
        payload_hash=payload_hash(CONTENT_TYPE, dead_letter.payload),
        payload=dead_letter.payload,
        content_type=CONTENT_TYPE,
        scope=dead_letter.task,
        envelope_version=CAPTURED_VERSION if queue.kind == "celery" else CURRENT_VERSION,
        key_text=dead_letter.key or key,  # for display and search only, because a failed replay is a new delivery
    )


def _group_ordering(tx: Tx, group: str, lineage: _Lineage) -> Ordering:
    """Make a FIFO message group a sequence. A message that failed again keeps its position in it."""
    earlier = None if lineage.parent is None else load_ordering(tx, lineage.parent)
    return earlier if earlier is not None and earlier.sequence == group else Ordering(None, group)


def _find_lineage(tx: Tx, source: DeadLetterSource, entry: _PendingImport, tasks: TaskFailureBatch) -> _Lineage:
    """Find the earlier dead letter whose replay produced this message, and count the replays so far.

    It is matched by the ID of the delivery that published the message, then by job ID. The body alone is enough only if
    the message has neither.
    """
    dead_letter = entry.letter

    def find_parent(statement: str, *parameters: object) -> _Lineage | None:
        for seq, replays in tx.rows(sql(statement), parameters):
            # A consumer can forward the message with its IDs, and a failure downstream is not the replay's.
            if dead_letter.origin in (UNKNOWN_ORIGIN, foreign_letters.find(tx, [seq])[seq].origin):
                return _Lineage(seq, replays + 1)
        return None

    # A replay has only its original ID if SQS had no room for another attribute, or the consumer dropped that one.
    queues = source.origins if dead_letter.sent_as and not dead_letter.job_id else ()
    same_body = (find_parent("foreign_parent_by_body", queue.name, dead_letter.body_hash) for queue in queues)
    lineage = next((match for match in same_body if match and _has_id(tx, match, dead_letter.sent_as)), None)
    lineage = lineage or (find_parent("foreign_parent_by_id", dead_letter.sent_as) if dead_letter.sent_as else None)
    if lineage or source.key == foreign_letters.CAPTURED:  # a captured task keeps the header through its retries
        return lineage or _Lineage()
    if entry.task_key and (parent := tasks.infer_parent(entry.task_key, dead_letter)):
        return _Lineage(parent.seq, parent.replays + 1)
    if entry.task_key:  # on SQS, self.retry() drops the header and can change the arguments
        task = (entry.queue.name, dead_letter.job_id, dead_letter.tenant)
        return (tasks.may_be_changed_retry(dead_letter) and find_parent("task_parent_in_flight", *task)) or _Lineage()
    for queue in source.origins:  # the parent can be stored under any queue that shares this dead-letter queue
        if dead_letter.job_id:
            lineage = lineage or find_parent("foreign_parent_by_job", queue.name, dead_letter.job_id)
        elif not dead_letter.sent_as:
            lineage = lineage or find_parent("foreign_parent_by_body", queue.name, dead_letter.body_hash)
    return lineage or _Lineage()


def _has_id(tx: Tx, lineage: _Lineage, sent_as: bytes | None) -> bool:
    """Return whether a lineage's parent was imported with this ``redrive-id``."""
    parents = foreign_letters.read_messages(tx, [lineage.parent or 0])
    return any(parse_delivery_id(message.headers.get(ID_HEADER)) == sent_as for _, message in parents)


def _record_dead_letter(tx: Tx, now: int, seq: int, entry: _PendingImport, lineage: _Lineage, actor: str) -> None:
    """End a new delivery as a dead letter before any worker can see it."""
    dead_letter = entry.letter
    state = lock_state(tx, seq)
    assert state is not None  # inserted by this transaction
    category = dead_letter.reason if entry.copy_of is None else Category.POSSIBLE_COPY
    reason = _describe_import(tx, dead_letter, lineage)
    code = ReasonCode.CHORD_MEMBER if dead_letter.in_chord else ReasonCode.OTHER
    record_transition(tx, now, seq, IMPORTED, 0, 0, category, str(actor), reason, code=code)
    finish_waiting(tx, seq, state, Disposition.DEAD, category, ambiguous=True)
    failure = dead_letter.failure
    message = failure.message if entry.queue.store_error_message else None
    failed_at = None
    if failure.at or failure.error or message:
        failed_at = failure.at if failure.at is not None and 0 < failure.at < now else now
    insert_dead_letter(tx, now, seq, state, DeadLetterCause.IMPORTED, category, ambiguous=True, failed_at=failed_at)
    if failed_at is not None:
        details = (failure.error, failure.location, message, stack_id(failure.stack))
        record_consumer_failure(tx, seq, failed_at, category, details)


def _record_import(tx: Tx, seq: int, entry: _PendingImport, lineage: _Lineage) -> None:
    """Store the identity and lineage of an imported message."""
    dead_letter = entry.letter
    identifiers = (
        entry.queue.name,
        dead_letter.origin,
        dead_letter.foreign_id,
        entry.ordinal,
        dead_letter.job_id,
        dead_letter.body_hash,
    )
    details = (dead_letter.reason, dead_letter.task, dead_letter.expires_at)
    tx.post(sql("foreign_insert"), (seq, *identifiers, *details, *lineage, dead_letter.key, entry.task_key))


def _describe_import(tx: Tx, dead_letter: BrokerDeadLetter, lineage: _Lineage) -> str:
    """Write the import's line in the delivery's timeline."""
    subject = f"task {dead_letter.task}" if dead_letter.task else "the message"
    location = "an unknown queue" if dead_letter.origin == UNKNOWN_ORIGIN else f"queue {dead_letter.origin}"
    text = dead_letter.summary or f"{subject} failed in {location} ({dead_letter.reason})"
    if lineage.parent is not None:
        text += f" after replay {lineage.replays}"
        for row in tx.rows(sql("delivery_named"), (lineage.parent,)):  # none after a purge
            text += f", sent as {identity.to_text('dlv', bytes(row[0]))}"
    if dead_letter.doubt:
        text += (
            f"; the queue is {'unknown' if dead_letter.origin == UNKNOWN_ORIGIN else 'assumed'} "
            f"because {dead_letter.doubt}"
        )
    return text + CHORD_NOTE if dead_letter.in_chord else text
