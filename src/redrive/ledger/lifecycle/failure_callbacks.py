"""Enqueue a job's ``on_failure`` callback in the transaction that makes its dead letter.

Only the ledger is read, and the payload is copied as stored, so the process needs neither the handlers nor their keys.
"""

import json
import logging
from typing import Final

from redrive.domain import identity
from redrive.domain.delivery import NewDelivery
from redrive.domain.envelope import CURRENT_VERSION
from redrive.domain.handlers import CELERY_FAILURE_CALLBACK
from redrive.domain.job_options import Expiry, JobOptions
from redrive.domain.policy import JOBS
from redrive.errors import RedriveError
from redrive.ledger.lifecycle.transitions import record_transition
from redrive.ledger.statements import sql
from redrive.ledger.tables.policies import load_policy
from redrive.ledger.tx import Tx

_UNREGISTERED: Final = (CURRENT_VERSION, None, None, 2)
"""The envelope version, policy version, pool and priority of a callback that no worker has registered yet."""
_log = logging.getLogger("redrive.ledger")


def enqueue_callback(
    tx: Tx, now: int, seq: int, generation: int, fence: int, callback: str, options: JobOptions
) -> None:
    """Enqueue the callback of a new dead letter, whose job has ``options``, and record that in the job's history.

    If the ledger rejects the callback, the dead letter is still made. A transient error, such as a lost connection,
    propagates, so that both are written again.
    """
    if callback in dict(options.callbacks or ()):
        kind, reason = "callback_skipped", "it led to this job, so it could repeat forever"
    else:
        try:
            with tx.savepoint():
                kind, reason = "callback_enqueued", _insert(tx, now, seq, generation, callback, options)
        except Exception as exc:
            if not (isinstance(exc, RedriveError) or tx.refused(exc)):
                raise
            _log.error("cannot enqueue the failure callback %s of delivery %d: %s", callback, seq, exc)
            kind, reason = "callback_skipped", "the ledger rejected it; see the worker's log"
    record_transition(tx, now, seq, kind, generation, fence, callback, reason=reason)


def is_superseded(tx: Tx, failure: str) -> bool:
    """Return whether the job in a callback's ``failure`` option, or its correction, has started an attempt since."""
    fields = json.loads(failure)
    return _has_attempt_after(tx, fields["delivery_id"], fields["generation"])


def _has_attempt_after(tx: Tx, job_id: str, generation: int) -> bool:
    for seq, _ in tx.rows(sql("successor_seqs"), (identity.from_text("dlv", job_id),)):
        if tx.rows(sql("callback_job_attempted"), (seq, generation))[0][0]:
            return True
        for (correction,) in tx.rows(sql("successor_correction"), (seq,)):
            return _has_attempt_after(tx, correction, -1)
    return False


def _insert(tx: Tx, now: int, seq: int, generation: int, callback: str, options: JobOptions) -> str:
    """Insert the callback's job, wake the workers after the commit, and return the job's ID."""
    ((job_id, tenant, scope, queued_at, payload, payload_hash, content_type, *facts),) = tx.rows(
        sql("callback_source"), (seq, generation)
    )
    names = ("envelope_version", "task", "cause", "category", "attempts", "error", "location", "message")
    failure = {"delivery_id": identity.to_text("dlv", bytes(job_id)), **dict(zip(names, facts, strict=True))}
    version, policy_version, pool, priority = next(iter(tx.rows(sql("callback_handler"), (callback,))), _UNREGISTERED)
    if callback == CELERY_FAILURE_CALLBACK:  # it runs the task's own hooks, and the default pool may have no worker
        pool = options.pool
    # The time tells apart two jobs with one key, the first of which retention has deleted.
    key = ("on_failure", failure["delivery_id"], generation, queued_at)
    job = NewDelivery(
        delivery_id=identity.delivery_id(callback, tenant, key),
        handler=callback,
        tenant=tenant,
        destination="",
        policy=JOBS if policy_version is None else load_policy(tx, policy_version),
        payload_hash=bytes(payload_hash),
        payload=bytes(payload or b""),
        content_type=content_type,
        scope=scope,
        envelope_version=version,
        priority=priority,
        key_text=identity.key_text(key),
        parent=bytes(job_id),
    ).with_options(
        JobOptions(
            pool=pool,
            metadata=options.metadata,
            swept_tenant=options.swept_tenant,
            callbacks=(*(options.callbacks or ()), (callback, failure["task"])),
            failure=json.dumps({**failure, "generation": generation}),
            expires=Expiry(),  # never, even if its handler has the option
        )
    )
    assert tx.ledger is not None  # an application's transaction records only successes
    tx.ledger.accept_own(tx, now, [job])
    if tx.ledger.announce not in tx.after_commit:
        tx.after_commit.append(tx.ledger.announce)
    return identity.to_text("dlv", job.delivery_id)
