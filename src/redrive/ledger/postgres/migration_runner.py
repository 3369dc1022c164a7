"""Execution of a :class:`~redrive.ledger.postgres.migration_plan.MigrationPlan`, with retries and progress."""

import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from typing import Any, Final

lazy import psycopg

from redrive.errors import Conflict, LedgerBusy
from redrive.ledger.migrate import Progress, SchemaMigration
from redrive.ledger.postgres import backups
from redrive.ledger.postgres.blockers import BlockerMonitor
from redrive.ledger.postgres.connect import connect, get_sqlstate
from redrive.ledger.postgres.migration_plan import BEGIN, MigrationPlan, Step
from redrive.ledger.postgres.statements import get_statement

_PAUSE_S: Final = 0.25
_REPORT_INTERVAL_S: Final = 5.0
_LOCK_NOT_AVAILABLE: Final = "55P03"
_TABLE_BUSY: Final = "RD020"
_OTHER_MIGRATION: Final = "55006"
_CANCELLED: Final = ("57014", "25P04")
"""A statement timeout and a transaction timeout."""
_HAS_DEPENDENTS: Final = "2BP01"
_INTERNAL_ERROR: Final = "XX000"
_RETRYABLE: Final = (_LOCK_NOT_AVAILABLE, "40001", "40P01")
"""A lock timeout, a step that another process has run, and a deadlock."""
_RESUME: Final = "the ledger still works with its current version, and the next run continues from this step"


def run(
    conn: psycopg.Connection[Any],
    pid: int,
    plan: MigrationPlan,
    replan: Callable[[], MigrationPlan],
    progress: Progress,
) -> tuple[SchemaMigration, ...]:
    """Run a plan on ``conn``, whose server process is ``pid`` (0 if unknown). Return the migrations applied.

    After a lock timeout or another process's progress, continue with the result of ``replan``.
    """
    with ExitStack() as stack:
        stack.enter_context(forward_notices(conn, progress))
        if len(plan.steps()) > 1:
            stack.enter_context(_exclusive(plan, progress))
            plan = replan()
        deadline = time.monotonic() + plan.lock_wait_s
        while True:
            for step in plan.steps():
                if plan.version:
                    progress(step.title)
                if not _try_step(conn, pid, plan, step, deadline, progress):
                    break
                deadline = time.monotonic() + plan.lock_wait_s
            else:
                return plan.migrations
            time.sleep(_PAUSE_S)
            plan = replan()


def _try_step(
    conn: psycopg.Connection[Any], pid: int, plan: MigrationPlan, step: Step, deadline: float, progress: Progress
) -> bool:
    """Run a step and return whether it succeeded. Raise unless it can be retried."""
    monitor = BlockerMonitor(plan.url, pid, min(_REPORT_INTERVAL_S, plan.lock_wait_s / 6), progress)
    try:
        with monitor:
            for query in step.queries:
                conn.execute(query)
    except BaseException as exc:
        with suppress(Exception):  # the server rolls back if the connection is lost
            conn.rollback()
        state = get_sqlstate(exc)
        # A killed migrator's index build continues on the server. Dropping that index fails just as the build finishes.
        is_overtaken = state == _INTERNAL_ERROR and "tuple concurrently" in str(exc)
        if (state in _RETRYABLE or is_overtaken) and time.monotonic() < deadline:
            return False
        if state == _OTHER_MIGRATION:
            raise _other_migration_error(plan) from exc
        if state in _CANCELLED:
            raise LedgerBusy(
                f"ledger {plan.url.where}: the server cancelled the migration while {step.title}",
                hint=f"if statement_timeout or transaction_timeout is the cause, connect without a pooler; {_RESUME}",
            ) from exc
        if state == _HAS_DEPENDENTS:
            raise Conflict(
                f"ledger {plan.url.where}: {' '.join(str(exc).partition('HINT:')[0].split())}",
                hint=f"drop the dependent objects, run this again, then create them again; {_RESUME}",
            ) from exc
        if problem := backups.refusal(exc):
            raise Conflict(f"ledger {plan.url.where}: {problem.message}", hint=problem.hint) from exc
        if state in (_TABLE_BUSY, _LOCK_NOT_AVAILABLE):
            reason = str(exc).partition("\n")[0] if state == _TABLE_BUSY else monitor.wait_reason()
            raise LedgerBusy(
                f"ledger {plan.url.where}: {step.title} timed out after {plan.lock_wait_s:g} s {reason}",
                hint=f"end that transaction or wait for it, then run this again; {_RESUME}",
            ) from exc
        raise
    return True


@contextmanager
def _exclusive(plan: MigrationPlan, progress: Progress) -> Iterator[None]:
    """Keep other processes from upgrading the ledger, since they would take an index being built for an abandoned one.

    The lock is held by an idle transaction on its own connection, which also works behind a pooler. It is polled,
    because a concurrent index build waits for every statement that is waiting for a lock.
    """
    query = get_statement("migration_exclusive", plan.url.schema).dollar
    deadline = time.monotonic() + plan.migration_wait_s
    is_reported = False
    with closing(connect(plan.url)) as conn:
        conn.execute(BEGIN)
        while not conn.execute(query).fetchall()[0][0]:
            conn.rollback()
            if time.monotonic() > deadline:
                raise _other_migration_error(plan)
            if not is_reported:
                progress("waiting for another migration of this ledger")
                is_reported = True
            time.sleep(_PAUSE_S)
            conn.execute(BEGIN)
        try:
            yield
        finally:
            with suppress(Exception):  # a lost connection has released the lock
                conn.rollback()


@contextmanager
def forward_notices(conn: psycopg.Connection[Any], progress: Progress) -> Iterator[None]:
    """Pass the server's INFO messages to ``progress`` within a block."""

    def forward(notice: psycopg.errors.Diagnostic) -> None:
        if notice.severity_nonlocalized == "INFO":
            progress(notice.message_primary or "")

    conn.add_notice_handler(forward)
    try:
        yield
    finally:
        conn.remove_notice_handler(forward)


def _other_migration_error(plan: MigrationPlan) -> LedgerBusy:
    return LedgerBusy(
        f"ledger {plan.url.where}: another migration has been running for over {plan.migration_wait_s:g} s",
        hint="wait for it to finish, then run this command again; applied migrations are skipped",
    )
