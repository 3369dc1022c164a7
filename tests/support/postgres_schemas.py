"""Schemas for the ledgers under test: each is made once, and emptied for a later test instead of being made again."""

import itertools
import os
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

import psycopg
from psycopg import sql

from redrive.ledger.opening import create

if TYPE_CHECKING:
    from redrive.ledger.postgres.ledger import PostgresLedger

# Changes when a statement has changed more than rows: by who wrote the catalog's rows, and which triggers are on.
_SHAPE = """
WITH relation AS (SELECT oid, xmin FROM pg_class WHERE relnamespace = {schema}::regnamespace)
SELECT md5(string_agg(thing, ' ' ORDER BY thing)) FROM (
  SELECT 'n' || xmin FROM pg_namespace WHERE oid = {schema}::regnamespace
  UNION ALL SELECT 'r' || oid || ':' || xmin FROM relation
  UNION ALL SELECT 'a' || max(a.xmin::text::bigint) FROM pg_attribute a JOIN relation r ON r.oid = a.attrelid
  UNION ALL SELECT 'c' || oid || ':' || xmin FROM pg_constraint WHERE connamespace = {schema}::regnamespace
  UNION ALL SELECT 'f' || oid || ':' || xmin FROM pg_proc WHERE pronamespace = {schema}::regnamespace
  UNION ALL SELECT 't' || t.oid || ':' || t.tgenabled::text FROM pg_trigger t JOIN relation r ON r.oid = t.tgrelid
) things (thing)
"""


@dataclass(eq=False)
class _Schema:
    name: str
    shape: str
    emptying: str
    """See :meth:`Schemas.rows_of`; of when it was new."""
    test: str = ""
    """The latest test that got it: not given again to the same one."""
    lent: bool = False
    users: list[PostgresLedger] = field(default_factory=list)

    def free_for(self, test: str) -> bool:
        return not self.lent and self.test != test and all(user._closed for user in self.users)


class Schemas:
    """The schemas of one database, each with a new ledger when it is given out.

    ``url`` is as ledgers are opened, without a schema; ``direct`` goes to the same database without a pooler.
    """

    def __init__(self, url: str, environment: str, direct: str) -> None:
        self._url = url
        self._environment = environment
        self._direct = direct
        self._session: psycopg.Connection[Any] | None = None
        self._names = itertools.count(1)
        self._all: list[_Schema] = []
        self._at: dict[Path, _Schema] = {}

    def url(self, name: str) -> str:
        return f"{self._url}{'&' if '?' in self._url else '?'}schema={name}"

    def fresh(self, place: Path, clock: Callable[[str], Callable[[], int]]) -> str:
        """A schema for a place; ``clock`` makes a schema's clock, at its beginning."""
        self._at[place] = self._new(clock)
        return self._at[place].name

    def known(self, place: Path) -> str:
        """The schema of a place that has one."""
        return self._at[place].name

    def opened(self, place: Path, ledger: PostgresLedger) -> None:
        """Until this is closed, nobody else is given the place's schema."""
        self._at[place].users.append(ledger)

    def lend(self, now: int) -> tuple[str, Callable[[], None]]:
        """A schema whose ledger was made at ``now`` (microseconds UTC), and what gives it back."""
        schema = self._new(lambda name: lambda: now)
        schema.lent = True

        def give_back() -> None:
            schema.lent = False

        return schema.name, give_back

    def close(self) -> None:
        """End the session that empties schemas."""
        if self._session is not None:
            self._session.close()
            self._session = None

    def _new(self, clock: Callable[[str], Callable[[], int]]) -> _Schema:
        test = os.environ.get("PYTEST_CURRENT_TEST", "").rpartition(" ")[0]
        for schema in [candidate for candidate in self._all if candidate.free_for(test)]:
            if self._shape(schema.name) == schema.shape:
                self._run(schema.emptying)
                schema.test = test
                schema.users.clear()
                return schema
            self._all.remove(schema)  # a test has changed more than rows
        name = f"t{next(self._names)}"
        create(self.url(name), self._environment, clock(name))
        new_schema = _Schema(name, self._shape(name), self.rows_of(name), test)
        self._all.append(new_schema)
        return new_schema

    def _run(self, text: str) -> list[Any]:
        if self._session is None:
            self._session = psycopg.connect(self._direct, autocommit=True)
        try:
            cursor = self._session.execute(text.encode())
        except psycopg.Error:
            self.close()  # with the transaction that it was in
            raise
        return cursor.fetchall() if cursor.description else []

    def _shape(self, name: str) -> str:
        ((shape,),) = self._run(_SHAPE.replace("{schema}", f"'{name}'"))
        return str(shape)

    def rows_of(self, name: str) -> str:
        """Statements that give a schema the rows that it has now."""
        tables = [table for (table,) in self._run(f"SELECT tablename FROM pg_tables WHERE schemaname = '{name}'")]
        numbers = self._run(
            "SELECT sequencename, coalesce(last_value, start_value), last_value IS NOT NULL FROM pg_sequences"
            f" WHERE schemaname = '{name}'"
        )
        # Without triggers: they refuse much, and check foreign keys. A lock that somebody has left is an error soon.
        statements = ["BEGIN", "SET LOCAL session_replication_role = replica", "SET LOCAL lock_timeout = '10s'"]
        statements += [f"DELETE FROM {name}.{table}" for table in tables]
        statements += [f"SELECT setval('{name}.{sequence}', {last}, {used})" for sequence, last, used in numbers]
        for table in tables:
            ((rows,),) = self._run(f"SELECT jsonb_agg(t)::text FROM {name}.{table} t")
            if rows is not None:
                row = f"jsonb_populate_recordset(NULL::{name}.{table}, {sql.Literal(rows).as_string()})"
                statements.append(f"INSERT INTO {name}.{table} OVERRIDING SYSTEM VALUE SELECT * FROM {row}")
        return "; ".join([*statements, "COMMIT"])
