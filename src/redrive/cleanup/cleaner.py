"""The handler ``cleanup``: one attempt at a partition, batch by batch."""

from __future__ import annotations

import contextlib
import logging
import time
from collections.abc import Callable, Mapping
from datetime import timedelta
from typing import Any, Final

import sqlalchemy as sa

from redrive.cleanup.batch import DIFFERS, Batch, NoPartition, NotDone, Result, left_to_others, take
from redrive.cleanup.health import worry
from redrive.cleanup.policy import Health, RetentionPolicy
from redrive.cleanup.tables import PARTITION, SWEEP, stop_batches
from redrive.cleanup.target import PATIENT_MS, Target, Targets, error_summary, in_the_way, refusal, resized
from redrive.domain.outcome import Category
from redrive.domain.signals import NoOp, Permanent, Postponed, Retry
from redrive.errors import ConfigError
from redrive.ledger.base import Ledger
from redrive.ledger.queries import timeline
from redrive.worker.context import Context

LEAST: Final = 50
"""Fewest rows in a batch, unless the policy says fewer or somebody is in its way."""
FIRST: Final = 1000
"""Rows in a batch as long as none was measured."""
BATCH_S: Final = 0.25
"""How long a batch is meant to take."""
REST: Final = 0.02
"""How long a worker rests between batches, as a part of what the last one took."""
IN_THE_WAY: Final = 5
"""How often in a row a batch may find others in its way, before the attempt ends."""
LOOK_S: Final = 5.0
"""How often the swept database's health is looked at."""
WAIT: Final = "30s"
"""How long all of a policy's work waits once something is wrong with its ``health``."""
_log = logging.getLogger("redrive.cleanup")


class Refused(Permanent):
    """The swept database refuses the deletion: another table refers to the rows, for example."""


class Hindered(Retry):
    """Something is wrong with the swept database: a table or a trigger is missing, for example. Nothing went."""


class UnknownPolicy(Retry):
    """The worker's application has no such retention policy."""


class UnknownSweep(Retry):
    """The swept database does not know the sweep: it is another application's, or was restored from before."""


class Undone(Exception):
    """No row has changed: a trigger of the application undoes what the batches do."""


def not_here(ledger: Ledger, context: Context, error: Retry, why: str) -> Retry:
    """What to raise where the worker's application cannot do the work: another one that shares the ledger may.

    It is left to that one for about four hours, which costs no attempt. What nobody has done by then fails like
    anything else, and ends as a dead letter with this ``error``.
    """
    _log.warning("%s: %s; another worker may do it", context.delivery_id, why)
    now = ledger.estimate()
    attempts = ledger.read_sync(lambda tx: timeline.attempts(tx, timeline.find(tx, context.delivery_id)))
    began = next((one.started_at for one in attempts if one.generation == context.generation), now)
    wait_us = left_to_others(began, now)
    return error if wait_us is None else Postponed(timedelta(microseconds=wait_us), alone=True)


class Cleaner:
    """Cleans partitions."""

    def __init__(self, policies: Mapping[str, RetentionPolicy], targets: Targets, ledger: Callable[[], Ledger]) -> None:
        self._policies = policies
        self._targets = targets
        self._ledger = ledger
        self._sizes: dict[str, int] = {}
        self._narrowed: dict[str, tuple[str, str]] = {}
        self._look_at: dict[str, float] = {}

    def clean(self, context: Context, job: Mapping[str, Any]) -> None:
        """Take one partition to its end. Blocks."""
        policy = self._policies.get(job["policy"])
        if policy is None:
            raise not_here(self._ledger(), context, UnknownPolicy(), f"this worker has no policy {job['policy']}")
        target = self._targets.of(policy)
        try:
            result = self._clean(context, target, policy, job["sweep"])
        except ConfigError as exc:
            problem = exc.message
        except Undone:
            done = "changed" if policy.anonymise else "deleted"
            problem = f"rows of {policy.table} stay as they are though they were {done}: does a trigger keep them?"
        except sa.exc.DBAPIError as exc:
            if (constraint := refusal(exc)) is not None:
                self._note(target, context, constraint)
                raise Refused(Category.REJECTED, constraint) from exc
            problem = error_summary(exc)
        else:
            if result is not Result.DONE:
                raise NoOp(result)
            return
        _log.warning("%s: %s", context.delivery_id, problem)
        self._note(target, context, problem)
        raise Hindered

    def _clean(self, context: Context, target: Target, policy: RetentionPolicy, sweep: str) -> Result:
        self._narrow(target, policy, sweep)
        whole, chosen, deleted = False, 0, 0  # of this pass over the rows: whether it began with the first
        while True:
            if not context.holds_lease():
                _log.warning("%s: its lease may be lost; another attempt goes on", context.delivery_id)
                raise Retry
            self._look(context, target, policy)
            began = time.monotonic()
            batch = self._batch(context, target, policy, sweep)
            if batch.result is not None:
                return batch.result
            if batch.wait_us:
                _log.warning("%s: %s", context.delivery_id, DIFFERS)
                raise Postponed(timedelta(microseconds=batch.wait_us), alone=True)
            chosen, deleted = chosen + batch.chosen, deleted + batch.deleted
            if batch.again:
                if whole and chosen and not deleted:
                    raise Undone
                whole, chosen, deleted = True, 0, 0
            took = time.monotonic() - began
            self._sizes[policy.name] = resized(self._size(policy), took, BATCH_S, LEAST, policy.batch)
            time.sleep(REST * took)

    def _narrow(self, target: Target, policy: RetentionPolicy, sweep: str) -> None:
        """Lower the sweep's cutoff if the policy keeps rows for longer by now. Workers with the old one follow it.

        It is done once for each sweep and version of the policy.
        """
        done = (sweep, policy.version)
        if self._narrowed.get(policy.name) == done:
            return
        lower = SWEEP.c.due_at - policy.keep_us
        narrowed = SWEEP.c.sweep == sweep, SWEEP.c.cutoff_at > lower
        with target.reading() as db:
            longer = db.execute(sa.select(SWEEP.c.sweep).where(*narrowed)).first()
        if longer is not None:
            with target.writing(lock_ms=PATIENT_MS) as db:
                stop_batches(db, sweep)
                db.execute(sa.update(SWEEP).where(*narrowed).values(cutoff_at=lower))
        self._narrowed[policy.name] = done

    def _look(self, context: Context, target: Target, policy: RetentionPolicy) -> None:
        """Let all of the policy's work wait while its ``health`` says so."""
        if policy.health == Health() or time.monotonic() < self._look_at.get(policy.name, 0):
            return
        with target.reading() as db:
            found = worry(db, policy)
        if found is not None:
            _log.warning("%s waits: %s", policy.name, found)
            self._note(target, context, found)
            raise Postponed(WAIT)
        self._look_at[policy.name] = time.monotonic() + LOOK_S

    def _size(self, policy: RetentionPolicy) -> int:
        """Rows of the next batch."""
        return min(self._sizes.get(policy.name, FIRST), policy.batch)

    def _batch(self, context: Context, target: Target, policy: RetentionPolicy, sweep: str) -> Batch:
        """One batch; a smaller one if somebody else was in the way."""
        rows = target.rows(policy)
        for tries in range(1, IN_THE_WAY + 1):
            size = self._size(policy)
            try:
                with target.writing(lock_ms=policy.lock_timeout, statement_ms=policy.statement_timeout) as db:
                    return take(db, rows, policy, context.delivery_id, context.fence, size, self._ledger().estimate)
            except NoPartition:
                raise self._unknown(context, target, sweep) from None
            except NotDone:
                problem = "the policy's function left rows that it was to do away with"
                self._note(target, context, problem)
                raise Refused(Category.POLICY, problem) from None
            except sa.exc.DBAPIError as exc:
                if not in_the_way(exc) or tries == IN_THE_WAY:
                    raise
                self._sizes[policy.name] = max(1, size // 2)
                time.sleep(0.1 * tries)
        raise AssertionError("the last try raises")

    def _unknown(self, context: Context, target: Target, sweep: str) -> NoOp | Retry:
        """What to raise for a delivery that has no partition."""
        with target.reading() as db:
            if db.execute(sa.select(SWEEP.c.sweep).where(SWEEP.c.sweep == sweep)).first() is None:
                return not_here(self._ledger(), context, UnknownSweep(), f"the swept database does not know {sweep}")
        return NoOp("the sweep was cancelled and resumed, and another delivery has this partition")

    def _note(self, target: Target, context: Context, problem: str) -> None:
        """Put on record what keeps a partition from being done, if the database takes it."""
        mine = sa.update(PARTITION).where(PARTITION.c.delivery == context.delivery_id)
        with contextlib.suppress(sa.exc.DBAPIError), target.writing() as db:
            db.execute(mine.values(problem=problem))
