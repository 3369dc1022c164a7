"""Rows that a trigger or constraint rejects, or that keep gaining children: how a partition skips and reports them.

A rejected batch is rolled back and bisected in separate transactions. Savepoints would not do, because deferred
constraints are checked at commit, and SQLite's ``RAISE(ROLLBACK)`` ends the whole transaction.
"""

import sqlite3
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from typing import Any, Final, Self

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.sweeps.database.tables import dialect_of, statement
from redrive.sweeps.policies.policy import RetentionPolicy, last_name
from redrive.sweeps.selection.rows import Rows
from redrive.sweeps.selection.target import describe_violation

MAX_CONSECUTIVE: Final = 100
"""The number of consecutive rejected rows after which a partition stops trying the rest."""
MAX_CAUSES: Final = 3
"""The number of different causes that a report lists."""
TIMEOUT: Final = "statement_timeout"
"""Takes the place of the blocking table for rows that exceed the statement timeout alone."""
TIMEOUT_HINT: Final = "if a row times out, give its child tables their own policies, or raise statement_timeout"


@dataclass(frozen=True, slots=True)
class RejectedRows:
    """The rows skipped in a partition's current pass. Stored in its ``bounds``, so that they outlast an attempt."""

    count: int = 0
    consecutive: int = 0
    causes: Sequence[str] = ()
    deleted_before: int = 0
    """The rows that the partition had deleted when this pass began."""

    @classmethod
    def from_bounds(cls, bounds: Mapping[str, Any]) -> Self:
        """Read the rejections stored in a sweep partition's JSON column ``bounds``."""
        return cls(**bounds.get("rejections", {}))

    def to_bounds(self, bounds: Mapping[str, Any]) -> dict[str, Any]:
        """Return a copy of a sweep partition's JSON column ``bounds`` that stores these rejections, if any."""
        other_bounds = {name: value for name, value in bounds.items() if name != "rejections"}
        return other_bounds if self == RejectedRows() else {**other_bounds, "rejections": asdict(self)}

    def with_rejection(self, cause: str) -> RejectedRows:
        """Count one more rejected row."""
        causes = list(dict.fromkeys((*self.causes, cause)))[:MAX_CAUSES]
        return replace(self, count=self.count + 1, consecutive=self.consecutive + 1, causes=causes)

    @property
    def exhausted(self) -> bool:
        """Whether the cause probably applies to every row, so that trying more would only load the database."""
        return self.consecutive >= MAX_CONSECUTIVE

    def describe(self, policy: RetentionPolicy) -> str:
        """Return the partition's problem for the sweep report."""
        rows = "1 row" if self.count == 1 else f"{self.count:,} rows"
        action = "deleted" if policy.deletes else "updated"
        stop_note = f"; stopped after {self.consecutive} consecutive rejections" if self.exhausted else ""
        return f"{rows} of {policy.table} could not be {action}: {'; '.join(self.causes)}{stop_note}"


class Bisection:
    """Limits the size of a partition's batches to find a rejected row, and lifts the limit gradually afterwards."""

    def __init__(self) -> None:
        self._suspect_count = 0  # one of this many next rows is rejected
        self._limit: int | None = None

    def limit(self, size: int) -> int:
        """Return the size of the next batch: ``size``, or less during and shortly after a search for a rejected row."""
        return min(size, self._limit or size)

    def record_rollback(self, size: int) -> None:
        """Record that the database rejected one of the next ``size`` rows, and halve the batch size to find it."""
        self._suspect_count, self._limit = size, max(1, size // 2)

    def record_commit(self, size: int, *, skipped: bool) -> None:
        """Adjust the bisection's batch size limit after a batch was committed or ``skipped`` the rejected row.

        Keep halving while the rejected row is among the next ``_suspect_count`` rows. After skipping it, restart at one
        row and double the size with each commit.
        """
        if self._limit is not None:
            self._suspect_count = 0 if skipped else max(0, self._suspect_count - size)
            self._limit = 1 if skipped else max(1, self._suspect_count // 2) if self._suspect_count else 2 * size


def find_rejection(exc: BaseException | None) -> sa.exc.DBAPIError | None:
    """Return the error of a trigger or constraint that caused ``exc``, or None if there is none.

    It may be an earlier error in the chain: after SQLite's ``RAISE(ROLLBACK)``, leaving a savepoint fails too.
    """
    while exc is not None:
        if isinstance(exc, sa.exc.DBAPIError) and (describe_violation(exc) is not None or _is_from_trigger(exc)):
            return exc
        exc = exc.__context__
    return None


def _is_from_trigger(exc: sa.exc.DBAPIError) -> bool:
    """Return whether a database error was raised by a trigger or function, rather than by a constraint."""
    error: Any = exc.orig
    if isinstance(error, sqlite3.Error):
        # ON DELETE RESTRICT has the same code as RAISE.
        is_raise = getattr(error, "sqlite_errorcode", None) == sqlite3.SQLITE_CONSTRAINT_TRIGGER
        return is_raise and str(error) != "FOREIGN KEY constraint failed"
    error_class = (error.sqlstate or "")[:2]
    if error.diag.source_function == "exec_stmt_raise":  # RAISE can choose any SQLSTATE; class 40 requests a retry
        return error_class != "40"
    # Class P0 is a PL/pgSQL error. Class 22 is a data exception, which has a context if a function caused it.
    return error_class == "P0" or (error_class == "22" and error.diag.context is not None)


def describe_rejection(db: Connection, rows: Rows, exc: sa.exc.DBAPIError) -> str:
    """Name the table and the trigger or constraint that rejected a row.

    The error's text may contain row data, so it is only used to look up the trigger in the catalog.
    """
    if not _is_from_trigger(exc):
        return str(describe_violation(exc))
    error: Any = exc.orig
    triggers = list(db.execute(statement("application_triggers", dialect_of(db))))
    if isinstance(error, sqlite3.Error):
        literal = "'" + str(error).replace("'", "''") + "'"
        matches = [trigger for trigger in triggers if literal in trigger.source]
        detail = f" ({error})" if matches else ""
        matches = matches or triggers
    else:
        outermost_frame = (error.diag.context or "").rpartition("\n")[2].replace('"', "").replace(".", " ")
        matches = [trigger for trigger in triggers if f" {trigger.source}(" in outermost_frame]
        detail = f" ({error.diag.constraint_name or f'SQLSTATE {error.sqlstate}'})"
    # Several tables may share a trigger function or a message.
    tables = {last_name(node.table) for node in rows.graph.nodes}
    matches = [trigger for trigger in matches if trigger.table_name.lower() in tables] or matches
    names = " or ".join(f"trigger {trigger.name} on {trigger.table_name}" for trigger in matches[:MAX_CAUSES])
    return f"{names or 'a trigger or function'} rejects the change{detail}"
