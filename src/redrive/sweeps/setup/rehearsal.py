"""Try a policy on a few rows: delete, restore and compare them in transactions that are always rolled back."""

import secrets
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.errors import ConfigError, Conflict
from redrive.ledger.records import Record
from redrive.sweeps.checks.check import PolicyFinding
from redrive.sweeps.database.compilation import precompile
from redrive.sweeps.database.guard import share_guard
from redrive.sweeps.database.tables import statement
from redrive.sweeps.deletion.rejections import describe_rejection, find_rejection
from redrive.sweeps.deletion.removal import removal_statements, remove
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.policies.scope import Scope
from redrive.sweeps.restores.restore_rehearsal import rehearse_restore
from redrive.sweeps.selection.locks import ChildrenChanged
from redrive.sweeps.selection.rows import Rows
from redrive.sweeps.selection.survey import tenant_scopes
from redrive.sweeps.selection.target import SweptDatabase, is_lock_conflict

SAMPLE_TENANTS: Final = 3
SAMPLE_ROWS: Final = 20
"""The rows of the swept table that are tried for each tenant."""
LOCK_TIMEOUT_MS: Final = 100
STATEMENT_TIMEOUT_MS: Final = 2000


@dataclass(frozen=True, slots=True)
class PolicyRehearsal(Record):
    """The result of trying a policy on a sample of its expired rows. Every change was rolled back."""

    policy: str
    findings: tuple[PolicyFinding, ...]
    """The findings of the policy's check, and the errors that the sample caused."""
    deleted: int = 0
    """Rows of the swept table that were deleted, anonymised or soft-deleted."""
    restored: int | None = None
    """Those that were restored exactly, with their children. None if no restore was tried."""
    skipped: str | None = None
    """The reason why no rows were tried."""


def rehearse_policy(
    target: SweptDatabase, policy: RetentionPolicy, due_at: int, findings: Sequence[PolicyFinding]
) -> PolicyRehearsal:
    """Try a policy whose check has returned ``findings``."""
    if any(finding.stops for finding in findings):
        skipped = "the policy has errors"
    elif policy.function is not None:
        skipped = "a custom function may have effects that cannot be rolled back"
    else:
        with target.read_transaction(statement_ms=policy.statement_timeout) as db:
            rows = Rows.reflect(db, policy)
            scopes = _sample_scopes(db, rows, due_at - policy.keep_us)
        if scopes:
            trial = _SampleTrial(target, rows)
            errors = dict.fromkeys(error for scope in scopes for error in trial.run(scope))
            return PolicyRehearsal(
                policy=policy.name, findings=(*errors, *findings), deleted=trial.deleted, restored=trial.restored
            )
        skipped = "there is nothing to sample, because every row is unexpired, held or blocked"
    return PolicyRehearsal(policy=policy.name, findings=tuple(findings), skipped=skipped)


def _sample_scopes(db: Connection, rows: Rows, cutoff_at: int) -> list[Scope]:
    """Return the first tenants that have a removable row."""
    expired = tenant_scopes(db, rows, cutoff_at)
    removable = (scope for scope in expired if db.execute(*rows.next_positions_query(scope, limit=1)).first())
    return list(islice(removable, SAMPLE_TENANTS))


class _SampleTrial:
    """Runs a sweep's batch and its restore, and counts the rows for which they work."""

    def __init__(self, target: SweptDatabase, rows: Rows) -> None:
        self._target, self._rows, self._policy = target, rows, rows.policy
        self.deleted = 0
        self.restored: int | None = None

    def run(self, scope: Scope) -> list[PolicyFinding]:
        """Try one tenant's oldest rows, and return the errors."""
        policy, step, errors = self._policy, "sweep", list[PolicyFinding]()
        sweep = f"{policy.name}:rehearsal-{secrets.token_hex(8)}"
        try:
            if self._rows.graph.has_dependents:
                with self._target.read_transaction() as db:
                    precompile(db, list(removal_statements(db, self._rows, scope)))
            with self._target.dry_run_transaction(
                lock_ms=min(policy.lock_timeout, LOCK_TIMEOUT_MS),
                statement_ms=min(policy.statement_timeout, STATEMENT_TIMEOUT_MS),
            ) as db:
                share_guard(db, sweep, str(scope.tenant))
                earlier_deletions = self._unarchived_deletions(db)
                removed = remove(db, self._rows, policy, scope, min(policy.batch, SAMPLE_ROWS), secret="", sweep=sweep)
                if self._rows.graph.is_postgres:  # run the checks that a commit would run
                    db.exec_driver_sql("SET CONSTRAINTS ALL IMMEDIATE")
                self.deleted += removed.deleted
                if removed.deleted < removed.chosen:
                    reason = f"a trigger, rule or concurrent change kept rows of {policy.table}"
                    errors.append(self._error(step, reason, "if this recurs, exclude those rows with where"))
                unarchived_tables = self._unarchived_deletions(db) - earlier_deletions
                for table in unarchived_tables:
                    reason = f"a trigger deleted rows of {table}, which were not archived"
                    errors.append(self._error("restore", reason, "add that table to children"))
                if removed.deleted and policy.archive_us is not None and not unarchived_tables:
                    step = "restore"
                    errors += self._restore(db, sweep)
        except (ConfigError, Conflict) as exc:
            errors.append(self._error(step, exc.message, exc.hint))
        except ChildrenChanged as exc:
            errors.append(self._error(step, str(exc), "if this recurs, exclude those rows with where"))
        except sa.exc.DBAPIError as exc:
            errors.append(self._database_error(step, exc))
        return errors

    def _unarchived_deletions(self, db: Connection) -> Counter[str]:
        """Count the session's deletions from the tables that an archive does not cover. Only PostgreSQL tracks them."""
        graph = self._rows.graph
        if not graph.is_postgres or self._policy.archive_us is None:
            return Counter()
        counts = db.execute(statement("deleted_row_counts"), {"excluded": list(graph.deleted_tables)})
        return Counter({row.table_name: int(row.deleted) for row in counts})

    def _restore(self, db: Connection, sweep: str) -> Iterator[PolicyFinding]:
        report = rehearse_restore(db, self._policy, sweep)
        self.restored = (self.restored or 0) + report.restored
        for conflict in report.conflicts:
            yield self._error(
                "restore",
                f"{conflict.kind} in {conflict.table}: {conflict.detail}",
                f"when you restore: {conflict.hint}",
            )

    def _database_error(self, step: str, exc: sa.exc.DBAPIError) -> PolicyFinding:
        # Some SQLite errors end the transaction, so that leaving a savepoint fails too. Report the first error.
        while isinstance(earlier := exc.__context__ and exc.__context__.__context__, sa.exc.DBAPIError):
            exc = earlier
        if rejection := find_rejection(exc):
            with self._target.read_transaction() as db:
                reason = describe_rejection(db, self._rows, rejection)
            return self._error(step, reason, "change that trigger or constraint, or exclude the rows with where")
        hint = f"check the role's privileges, and the rules and triggers of {self._policy.table} and its children"
        if is_lock_conflict(exc):
            hint = "a rehearsal has short timeouts; add any missing indexes, or try again when the tables are less busy"
        return self._error(step, str(exc.orig).partition("\n")[0], hint)

    def _error(self, step: str, reason: str, hint: str | None) -> PolicyFinding:
        return PolicyFinding(policy=self._policy.name, stops=True, what=f"the trial {step} failed: {reason}", hint=hint)
