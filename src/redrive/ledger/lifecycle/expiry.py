"""End jobs that have not started by their ``expires``, in the caller's transaction.

A job is stored with the earliest time at which it can expire. Its exact time is read only once that has passed.
"""

from collections import Counter
from typing import Final

from redrive.domain.delivery import EXPIRED_UNSTARTED, Disposition
from redrive.domain.outcome import Category
from redrive.domain.units import SECOND
from redrive.ledger.lifecycle.celery_cancellations import enqueue_revoked
from redrive.ledger.statements import sql
from redrive.ledger.tables.counters import RETENTION_US
from redrive.ledger.tables.pools import expiry_time
from redrive.ledger.tx import Tx

_LEASED_RECHECK_US: Final = 10 * SECOND
"""Interval between checks of a claimed job, which its worker may still return unstarted."""


def _expire(tx: Tx, now: int, seq: int, expires_at: int) -> None:
    """End a locked, waiting job as ``no_op``."""
    ((fence,),) = tx.rows(sql("expiry_finish"), (seq,))
    tx.post(sql("pending_job_note"), (seq, now, EXPIRED_UNSTARTED, Category.EXPIRED, None, expires_at, fence))


def expire_or_keep(tx: Tx, now: int, seq: int) -> bool:
    """Expire a locked, waiting job, or extend its deadline to its expiry. Return False if it cannot expire."""
    if (expires_at := expiry_time(tx, seq)) is None:
        return False
    if expires_at <= now:
        _expire(tx, now, seq, expires_at)
        tx.post(sql("expiry_check_set"), (seq, now))  # only the reaper counts, so that workers share no counter's lock
        return True
    for fence, deadline_at in tx.rows(sql("expiry_early_deadline"), (seq, expires_at)):
        tx.post(sql("pending_job_note"), (seq, now, "age_extended", "expires", None, expires_at - deadline_at, fence))
        tx.post(sql("pending_job_extend"), (seq, expires_at))
    return True


def run_checks(tx: Tx, now: int, limit: int) -> tuple[int, int]:
    """Check up to ``limit`` jobs that may have expired. Return the numbers checked and expired."""
    rows = tx.rows(sql("expiry_checks"), (now, limit))
    expired, next_checks = Counter[str](), []
    for seq, disposition, is_unattempted, category, handler in rows:
        check_at = None
        if disposition == Disposition.NO_OP and category == Category.EXPIRED:
            expired[handler] += 1
        elif disposition in (Disposition.CANCELLED, Disposition.DEAD):
            enqueue_revoked(tx, now, seq)
        elif disposition == Disposition.LEASED and is_unattempted:
            check_at = now + _LEASED_RECHECK_US
        elif disposition == Disposition.WAITING and (check_at := expiry_time(tx, seq)) and check_at <= now:
            _expire(tx, now, seq, check_at)
            expired[handler] += 1
            check_at = None
        next_checks.append((seq, check_at))
    tx.many(sql("expiry_check_set"), next_checks)
    for handler, count in sorted(expired.items()):  # sorted to avoid deadlocks between reapers
        tx.post(sql("expiry_streak_end"), (handler, now - RETENTION_US))
        tx.post(sql("expiry_count"), (handler, count, now))
    return len(rows), expired.total()
