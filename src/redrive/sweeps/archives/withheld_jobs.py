"""Put ``after_delete`` jobs on the ledger on hold, so that an operator decides whether they run."""

import logging
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final

from redrive.domain.delivery import AcceptResult, Disposition, HoldReason, NewDelivery
from redrive.domain.handlers import WITHHELD
from redrive.domain.identity import delivery_id
from redrive.domain.units import TEN_YEARS, Microseconds
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.cancel import cancel, lock_deliveries
from redrive.ledger.lifecycle.dead_letters import discard
from redrive.ledger.lifecycle.successor import load_predecessor
from redrive.ledger.lifecycle.transitions import record_transitions
from redrive.ledger.limits.pauses import SYSTEM_ACTOR
from redrive.ledger.statements import sql
from redrive.ledger.tables.history import BY_OPERATOR
from redrive.ledger.tables.policies import load_policy
from redrive.ledger.tx import Tx
from redrive.sweeps.archive_storage import outbox
from redrive.sweeps.archives.reuse_check import TENANT_MOVED, Reuse
from redrive.sweeps.archives.tenant_kinds import separate_tenant
from redrive.sweeps.policies.scope import ledger_tenant

_PAGE_SIZE: Final = 1000
_log = logging.getLogger("redrive.cleanup")


def enqueue_withheld(ledger: Ledger, jobs: Sequence[tuple[NewDelivery, Reuse]], tx: Tx, now: int) -> None:
    """Enqueue jobs on hold, with the reason in their history, and cancel the skipped ones. Existing jobs are left."""
    # If a job expired, a replay of its handler's dead letters would run it.
    lasting = (job._replace(policy=replace(job.policy, max_age=Microseconds(TEN_YEARS))) for job, _ in jobs)
    held = [job._replace(destination=WITHHELD, hold=HoldReason.OPERATOR) for job in lasting]
    results = ledger.accept_own(tx, now, held)
    created = defaultdict(list)
    for result, (_, reuse) in zip(results, jobs, strict=True):
        if result.decided is AcceptResult.CREATED:
            created[reuse].append((result.seq, 0, 0))
    for reuse, deliveries in created.items():
        record_transitions(tx, now, deliveries, "held", SYSTEM_ACTOR, reuse.reason, BY_OPERATOR)
        if reuse.is_skipped:
            skipped = lock_deliveries(tx, [seq for seq, _, _ in deliveries])
            cancel(tx, now, skipped, SYSTEM_ACTOR, f"skipped, because {reuse.reason}")


def withhold_enqueued(ledger: Ledger, tenant: str, is_moved: Callable[[str], bool]) -> None:
    """Replace a former tenant's unfinished and dead jobs with withheld ones, if ``is_moved`` accepts their policy."""
    for name in (ledger_tenant(tenant), separate_tenant(ledger_tenant(tenant))):
        last_seq = 0
        while rows := ledger.read_sync(partial(_read_page, name, last_seq)):
            last_seq = rows[-1][0]
            seqs = [
                seq
                for seq, key, _, destination, _ in rows
                if destination != WITHHELD and (policy := outbox.policy_of_key(key)) and is_moved(policy)
            ]
            if seqs and (count := ledger.transact_sync(partial(_replace_with_withheld, ledger, seqs))):
                _log.warning("withheld %d after_delete jobs of the moved tenant %s; see: redrive status", count, tenant)


def _read_page(tenant: str, after_seq: int, tx: Tx) -> Sequence[Any]:
    return tx.rows(sql("erase_deliveries_next"), (tenant, after_seq, _PAGE_SIZE))


def _replace_with_withheld(ledger: Ledger, seqs: Sequence[int], tx: Tx, now: int) -> int:
    """Replace those jobs that can still run, and return their number.

    The replacements are copies, because the process that moves a tenant may not have the jobs' handlers.
    """
    reason, replacements = "replaced by a withheld job, because its tenant has moved", []
    for state in lock_deliveries(tx, seqs):
        if state.disposition not in (Disposition.WAITING, Disposition.LEASED, Disposition.DEAD):
            continue
        ((dead_letter, handler, tenant, key, policy, *content),) = tx.rows(sql("reuse_job_source"), (state.seq,))
        if dead_letter is not None:
            discard(tx, {dead_letter: ("discarded", now, None, SYSTEM_ACTOR, reason)})
        elif cancel(tx, now, [state], SYSTEM_ACTOR, reason) == (0, 0):
            continue
        original, key = load_predecessor(tx, state.seq), key + outbox.REPLACEMENT
        job_id = delivery_id(handler, original.options.swept_tenant or tenant, key)
        job = NewDelivery(job_id, handler, tenant, WITHHELD, load_policy(tx, policy), *content)
        replacements.append((job._replace(key_text=key).with_options(original.options), Reuse(TENANT_MOVED)))
    if replacements:
        enqueue_withheld(ledger, replacements, tx, now)
    return len(replacements)
