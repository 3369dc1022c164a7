"""Erase the archives whose undo period has ended, unless they are paused, and extend undo periods."""

import logging
import threading
from collections import Counter
from collections.abc import Callable, Collection
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.sweeps.archive_storage.archive_store import check_upgraded
from redrive.sweeps.archives.archive_report import batch_conditions
from redrive.sweeps.archives.claims import claim, next_due
from redrive.sweeps.archives.erasure import Eraser
from redrive.sweeps.archives.expiry_pauses import ExpiryPauses
from redrive.sweeps.database.archive_tables import ARCHIVE
from redrive.sweeps.database.tables import own_time
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.selection.target import SweptDatabase

BATCHES_PER_TURN: Final = 100
"""The batches that share a log line. The relay then checks their ``after_delete`` jobs together."""
_log = logging.getLogger("redrive.cleanup.erasures")


class ArchiveExpiry:
    """One turn of a policy's expiry. If ``read_pauses`` raises an error, nothing more is erased."""

    def __init__(
        self, eraser: Eraser, target: SweptDatabase, policy: RetentionPolicy, read_pauses: Callable[[], ExpiryPauses]
    ) -> None:
        self._eraser, self._target, self._policy, self._read_pauses = eraser, target, policy, read_pauses
        self._paused_tenants: list[str] = []
        """The tenants to pass over, as the swept database writes them."""
        self._pauses = ExpiryPauses(None, frozenset())
        """The pauses at the time of the last claim."""

    def run(self, stop: threading.Event) -> bool:
        """Erase the unprotected records of some expired batches, and return whether there was such a batch."""
        erased = Counter[str]()
        try:
            for _ in range(BATCHES_PER_TURN):
                if stop.is_set() or (batch := self._claim()) is None:
                    break
                erased[batch.sweep] += self._erase(batch.id)
        finally:
            for sweep, count in (+erased).items():
                _log.info("%s: permanently erased %d archived records whose undo period had ended", sweep, count)
        return bool(erased)

    def _claim(self) -> Any:
        """Claim the next due batch that no pause covers, or return None. Paused batches are left unchanged."""
        policies = [self._policy.name]
        while True:
            is_unpaused = ARCHIVE.c.tenant.not_in(self._paused_tenants)
            with self._target.read_transaction() as db:
                if db.scalar(next_due(db, ARCHIVE, policies, is_unpaused)) is None:
                    return None
                check_upgraded(db)
            self._pauses = pauses = self._read_pauses()
            if pauses.covers_all:
                return None
            # The claim commits separately, so that a batch that keeps failing does not stay first in line.
            with self._target.write_transaction() as db, db.begin_nested() as savepoint:
                batch = claim(db, ARCHIVE, policies, is_unpaused)
                if batch is None or not pauses.covers(batch.tenant):
                    return batch
                savepoint.rollback()
            with self._target.read_transaction() as db:
                is_due = ARCHIVE.c.policy == self._policy.name, ARCHIVE.c.due_at <= own_time(db)
                tenants = db.scalars(sa.select(ARCHIVE.c.tenant).where(*is_due).distinct())
                self._paused_tenants = list(filter(pauses.covers, tenants))

    def _erase(self, batch_id: str) -> int:
        """Erase a claimed batch, unless its undo period has been extended since. Return the number of records."""
        policy, is_paused = self._policy, self._pauses.covers if self._pauses.tenants else None
        with self._target.write_transaction(lock_ms=policy.lock_timeout, statement_ms=policy.statement_timeout) as db:
            is_due = (ARCHIVE.c.expires_at <= own_time(db)) | ARCHIVE.c.pending_erasure.is_not(None)
            query = sa.select(ARCHIVE).where(ARCHIVE.c.id == batch_id, is_due)
            if (header := db.execute(query.with_for_update()).first()) is None:
                return 0
            return len(self._eraser.expire(db, header, is_paused).erased)


def extend_undo_period(db: Connection, sweep: str, tenants: Collection[str] | None, until_at: int) -> None:
    """Keep a sweep's remaining records until at least ``until_at``. Waits for a batch that is being erased."""
    ends_earlier = *batch_conditions(sweep, tenants), ARCHIVE.c.records > 0, ARCHIVE.c.expires_at < until_at
    due_at = sa.case((ARCHIVE.c.pending_erasure.is_(None), sa.literal(until_at, sa.BigInteger)), else_=ARCHIVE.c.due_at)
    db.execute(sa.update(ARCHIVE).where(*ends_earlier).values(expires_at=until_at, due_at=due_at, held=0))
