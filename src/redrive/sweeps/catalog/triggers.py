"""Find the application's triggers and rules that a restore would fire, and skip them within a transaction.

Each trigger is disabled by name and enabled again before the commit, so no other session ever sees it disabled.
``session_replication_role`` would need no table lock, but it also disables foreign keys and the legal hold guard.
"""

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from sqlalchemy import Connection

from redrive.errors import ConfigError, Conflict
from redrive.ledger.records import Record
from redrive.sweeps.database.columns import quote_table
from redrive.sweeps.database.tables import dialect_of, statement
from redrive.sweeps.policies.policy import last_name

CHOICE_HINT: Final = (
    "pass --triggers skip to restore only the archived rows, or --triggers fire to run the triggers too"
)
_SQLITE_TOKEN: Final = re.compile(
    r"""--[^\n]* | /\*.*?\*/ | ( (?:"[^"]*")+ | (?:'[^']*')+ | (?:`[^`]*`)+ | \[[^]]*] | [\w$]+ )""",
    re.DOTALL | re.VERBOSE,
)
_COMMENT: Final = re.compile(r"--[^\n]*|/\*.*?\*/", re.DOTALL)
_DELETED_TABLE: Final = re.compile(r'\bdelete\s+from\s+(?:only\s+)?(?:"?\w+"?\.)?[`\[]?("[^"]+"|[\w%]+)', re.IGNORECASE)


@dataclass(frozen=True, slots=True, order=True)
class RestoreTrigger(Record):
    """A trigger or rule of the application that a restore fires, unless it is skipped."""

    table: str
    name: str
    kind: str
    """``trigger`` or ``rule``."""
    event: str
    """``INSERT`` for deleted rows, or ``UPDATE`` for references that are set back."""

    def __str__(self) -> str:
        return f"{self.kind} {self.name} ({self.event} on {self.table})"


class TableWrite(NamedTuple):
    """An ``INSERT`` or ``UPDATE`` that a restore runs, or a sweep's ``DELETE``."""

    table: str
    event: str
    columns: tuple[str, ...]


class ApplicationTriggers:
    """The triggers and rules that some statements would fire in the current transaction."""

    def __init__(self, db: Connection, writes: Sequence[TableWrite]) -> None:
        self._db = db
        documents = [{**write._asdict(), "quoted": quote_table(write.table)} for write in writes]
        rows = db.execute(statement("restore_triggers", dialect_of(db)), {"writes": json.dumps(documents)}).all()
        self._missing_roles: dict[str, str] = {}
        """The owner of each table whose triggers the current role cannot disable."""
        if dialect_of(db) == "postgres":
            fired = {
                RestoreTrigger(table=row.table_name, name=row.name, kind=row.kind, event=row.event) for row in rows
            }
            self._missing_roles = {row.table_name: row.missing_role for row in rows if row.missing_role}
            # One round trip for all partitions keeps the locks short.
            self._disable = ["; ".join(row.disable for row in rows)]
            self._enable = ["; ".join(row.enable for row in rows)]
        else:
            fired = {
                RestoreTrigger(table=write.table, name=row.name, kind="trigger", event=write.event)
                for row in rows
                for write in writes
                if _fires_on_sqlite(row, write)
            }
            self._disable = [row.disable for row in rows if any(row.name == trigger.name for trigger in fired)]
            # The order of creation decides the order of firing, so all of the tables' triggers are created again.
            self._enable = [*(row.disable for row in rows), *(row.sql for row in rows)]
        self.fired = tuple(sorted(fired))
        self._sources = {(row.name, row.sql) for row in rows if any(row.name == trigger.name for trigger in fired)}

    def deleted_tables(self, trigger: str) -> set[str]:
        """Return the unqualified tables that a trigger's own source deletes from."""
        sources = (_COMMENT.sub(" ", source) for name, source in self._sources if name == trigger)
        tables = (table for source in sources for table in _DELETED_TABLE.findall(source))
        return {table.strip('"') if table.startswith('"') else table.lower() for table in tables}

    def check_deletions(self, archived_tables: Iterable[str]) -> None:
        """Raise :class:`Conflict` if a trigger's own source deletes from a table that is not archived."""
        archived = set(map(last_name, archived_tables))
        for name, _ in sorted(self._sources):
            if missing := sorted(set(map(str.lower, self.deleted_tables(name))) - archived):
                raise Conflict(
                    f"trigger {name} deletes rows of {', '.join(missing)}, which the sweep did not archive",
                    param="allow_incomplete",
                    hint="pass --allow-incomplete to restore without them; add the table to children for future sweeps",
                )

    def check_choice(self, choice: str | None) -> None:
        """Raise an error if there are triggers, and ``choice`` is missing or needs a privilege that the role lacks."""
        require_choice(self.fired, choice)
        if self._missing_roles and choice == "skip":
            owners = " and ".join(sorted(set(self._missing_roles.values())))
            raise ConfigError(
                f"skipping triggers requires ownership of {', '.join(self._missing_roles)}",
                param="triggers",
                hint=f"restore as a member of the role {owners}, or pass --triggers fire",
            )

    @contextmanager
    def skipped(self) -> Iterator[None]:
        """Disable the triggers within a block. After an error, the caller's rollback enables them."""
        self._run(self._disable)
        yield
        self._run(self._enable)

    def _run(self, statements: Iterable[str]) -> None:
        for sql in statements if self.fired else ():
            self._db.exec_driver_sql(sql, execution_options={"no_parameters": True})


def require_choice(triggers: Sequence[RestoreTrigger], choice: str | None) -> None:
    """Raise :class:`Conflict` if there are triggers, and the operator has not chosen to fire or skip them."""
    if triggers and choice is None:
        raise Conflict(f"the restore would fire {', '.join(map(str, triggers))}", param="triggers", hint=CHOICE_HINT)


def _fires_on_sqlite(trigger: Any, write: TableWrite) -> bool:
    """Return whether a statement fires an application's trigger, whose event SQLite stores only as SQL text."""
    if trigger.table_name.lower() != write.table.lower() or trigger.name.startswith("redrive_"):
        return False
    tokens = list(filter(None, _SQLITE_TOKEN.findall(trigger.sql.upper())))
    header = tokens[: tokens.index("ON")]  # CREATE TRIGGER name [BEFORE | AFTER] event [OF column, ...]
    if write.event not in header:
        return False
    columns = {token.strip("\"'`[]") for token in header[header.index(write.event) + 2 :]}
    return not columns or not columns.isdisjoint(map(str.upper, write.columns))
