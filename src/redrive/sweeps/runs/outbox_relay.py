"""Relay ``after_delete`` jobs from the outbox of a swept database to the ledger."""

import logging
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from redrive.domain.job_options import NO_OPTIONS
from redrive.domain.limits import Gate, GateKind
from redrive.errors import Conflict, InvalidInput, RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.limits.pauses import paused_scopes
from redrive.sweeps.archive_storage import outbox
from redrive.sweeps.archives.claims import claim, next_due
from redrive.sweeps.archives.reuse_check import Reuse, find_withheld, reuse_setting
from redrive.sweeps.archives.tenant_kinds import job_separator
from redrive.sweeps.archives.withheld_jobs import enqueue_withheld, withhold_enqueued
from redrive.sweeps.database.archive_tables import OUTBOX, OUTBOX_PAYLOAD
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.policies.scope import ledger_tenant
from redrive.sweeps.selection.target import SweptDatabase

MAX_ENTRIES: Final = 100
MAX_JOBS: Final = 5000
"""Entries are relayed together up to these limits, so that many small tenants share one reuse check."""
_log = logging.getLogger("redrive.cleanup")


class JobQueue(NamedTuple):
    """The application's side of the relay."""

    handlers: Callable[[], Collection[str]]
    """Returns the names of the registered handlers."""
    prepare: Callable[[str, Any, str, str], Any]
    """Validates a job, given its handler, payload, idempotency key and tenant."""
    accept: Callable[[Sequence[Any]], object]
    """Enqueues prepared jobs idempotently."""


def relay_next(target: SweptDatabase, policy: RetentionPolicy, queue: JobQueue, ledger: Ledger) -> bool:
    """Enqueue the jobs of some outbox entries whose handler is registered. Returns whether there was such an entry.

    A job whose values belong to another row is enqueued on hold, or as cancelled. A job that cannot be checked, or that
    the ledger would reject, stays in the outbox without delaying the others.
    """
    groups, error = outbox.group_by_kind(_claim_entries(target, policy.name, queue.handlers(), ledger)), None
    separate = job_separator(target, policy, {entry.tenant for entries in groups for entry in entries})
    separating_queue = queue._replace(prepare=lambda *job: separate(queue.prepare(*job)))
    for entries in groups:
        try:
            withheld = find_withheld(target, policy, entries)
        except (sa.exc.DBAPIError, RedriveError) as exc:
            error = exc
            continue
        setting, checked_at = reuse_setting(policy, entries[0]), ledger.estimate()
        for entry in entries:
            try:
                _relay(target, entry._replace(check_reuse=setting), withheld, checked_at, separating_queue, ledger)
            except (Conflict, InvalidInput) as exc:
                error = exc
        log_withheld(policy.name, entries[0].handler, withheld)
    if error is not None:
        raise error
    return bool(groups)


def _claim_entries(
    target: SweptDatabase, policy: str, handlers: Collection[str], ledger: Ledger
) -> list[outbox.OutboxEntry]:
    """Claim due entries. Those of paused jobs stay, because their check would be stale when the pause ends."""
    with target.read_transaction() as db:
        if db.scalar(next_due(db, OUTBOX, [policy], outbox.has_handler(handlers))) is None:
            return []
        tenants = db.scalars(sa.select(OUTBOX.c.tenant).where(OUTBOX.c.policy == policy).distinct()).all()
    paused = ledger.peek_sync(partial(paused_scopes, now=ledger.estimate()))
    if Gate(GateKind.ALL) in paused:
        return []
    is_runnable = sa.and_(
        outbox.has_handler([name for name in handlers if Gate(GateKind.HANDLER, name) not in paused]),
        OUTBOX.c.tenant.not_in([name for name in tenants if Gate(GateKind.TENANT, ledger_tenant(name)) in paused]),
    )
    entries: list[outbox.OutboxEntry] = []
    with target.write_transaction() as db:
        while len(entries) < MAX_ENTRIES and sum(len(entry.payloads) for entry in entries) < MAX_JOBS:
            if (header := claim(db, OUTBOX, [policy], is_runnable)) is None:
                break
            entries.append(outbox.read(db, header))
    return entries


def _relay(
    target: SweptDatabase,
    entry: outbox.OutboxEntry,
    withheld: Mapping[str, Reuse],
    checked_at: int,
    queue: JobQueue,
    ledger: Ledger,
) -> None:
    jobs, held_jobs, rejected, problem = [], [], {}, ""
    stamp = outbox.encode_stamp(entry, checked_at) if entry.check_reuse and entry.lookups else ""
    for key, payload in entry.payloads.items():
        try:
            job = queue.prepare(entry.handler, payload, key, ledger_tenant(entry.tenant))
        except RedriveError as exc:
            rejected[key], problem = payload, exc.message
            continue
        if key in withheld:
            held_jobs.append((job, withheld[key]))
        else:
            jobs.append(
                job.with_options((job.options or NO_OPTIONS)._replace(reuse_check=stamp if entry.is_planned else None))
            )
    if held_jobs:
        ledger.transact_sync(partial(enqueue_withheld, ledger, held_jobs))
    if jobs:
        queue.accept(jobs)
    with target.write_transaction() as db:
        has_moved_meanwhile = not entry.has_former_tenant and outbox.is_marked(db, entry.id)
        if rejected:
            _log.warning("%s: %d after_delete jobs stay in the outbox: %s", entry.sweep, len(rejected), problem)
            db.execute(sa.update(OUTBOX).where(OUTBOX.c.id == entry.id).values(jobs=len(rejected)))
            db.execute(sa.update(OUTBOX_PAYLOAD).where(OUTBOX_PAYLOAD.c.entry == entry.id).values(payloads=rejected))
        else:
            db.execute(sa.delete(OUTBOX).where(OUTBOX.c.id == entry.id))
    if has_moved_meanwhile:  # the move may have searched the ledger before these jobs reached it
        withhold_enqueued(ledger, entry.tenant, lambda policy: policy == entry.policy)


def log_withheld(policy: str, handler: str, withheld: Mapping[str, Reuse]) -> None:
    """Log one line for each reason to withhold or skip jobs."""
    for reuse, count in Counter(withheld.values()).items():
        if reuse.is_skipped:
            _log.info("%s: skipped %d after_delete jobs of %s, because %s", policy, count, handler, reuse.reason)
        else:
            message = "%s: withheld %d after_delete jobs of %s, because %s; to release them, see: redrive status"
            _log.warning(message, policy, count, handler, reuse.reason)
