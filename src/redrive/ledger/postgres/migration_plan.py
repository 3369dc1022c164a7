"""The steps that create or upgrade a PostgreSQL ledger. ``ledger migrate`` runs them, and ``--sql`` prints them.

A new ledger is created in one transaction. An upgrade runs beside the application, in these steps:

1. Each migration has its own short transaction, which records it provisionally, under its negated number. Its new
   tables and sequences get the grants that all the others have.
2. Its indexes on existing tables are built concurrently.
3. The last transaction replaces the SQL functions and makes the records final.

Until the last step commits, every release sees the old schema version and the old functions. An interrupted upgrade
therefore leaves a working ledger, and the next plan continues after the last provisional record.

An upgrade across the cutover has the same steps, but needs every worker stopped.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

import redrive
from redrive.domain.ports import LIVE_US
from redrive.ledger.migrate import SchemaMigration, cutover_version, sql_literal
from redrive.ledger.postgres import install
from redrive.ledger.postgres.backups import keeping_backup_roles
from redrive.ledger.postgres.connect import PostgresUrl
from redrive.ledger.postgres.migration_file import divide, schema_changes, split_statements
from redrive.ledger.postgres.statements import get_statement

BEGIN: Final = "BEGIN ISOLATION LEVEL READ COMMITTED"
_UNPLANNED_LOCK_WAIT_MS: Final = 50
"""The wait for any lock that a step did not take in advance. The application may be waiting for the step by then."""
_FIRST_INCOMPATIBLE_VERSION: Final = 97
"""The migrations from this one to the cutover change what earlier releases read, so they run in the last step."""
_PARKING_VERSION: Final = 72
_UNGRANTED_TABLES: Final = ("alert_group", "foreign_task")
_UNGRANTED_VERSION: Final = 75
"""The schema version of 0.7.0, which created ``_UNGRANTED_TABLES`` without copying any grants to them."""
_PARAMETER: Final = re.compile(r"\$(\d+)")


class Step(NamedTuple):
    """One transaction or one index build."""

    title: str
    queries: tuple[str, ...]
    """The texts to send. A transaction is one text, so that no round trip happens while it holds locks."""


@dataclass(frozen=True, slots=True)
class MigrationPlan:
    """Pending migrations, and the state of the ledger that determines their steps."""

    url: PostgresUrl
    environment: str
    migrations: tuple[SchemaMigration, ...]
    lock_wait_s: float
    """How long a step tries to get its table locks."""
    migration_wait_s: float
    """How long a step waits for another migration."""
    now: int | None = None
    """The time to record instead of the server's."""
    has_schema: bool = True
    version: int = 0
    reached: int = 0
    """The last migration whose transaction has committed. It exceeds ``version`` after an interruption."""
    force: bool = False
    """Whether to migrate although older workers are running."""
    installs_functions: bool = True
    functions: Sequence[str] = ()
    """The names of the installed functions."""
    indexes: Mapping[str, bool] = field(default_factory=dict)
    """Whether each existing index is valid."""
    dumped: tuple[SchemaMigration, ...] = ()
    """The migrations whose tables were loaded from a schema-only dump, and which have yet to be recorded."""

    def steps(self) -> list[Step]:
        """Return the steps that remain."""
        if not self.migrations:
            return []
        return list(self._upgrade_steps()) if self.version else [self._creation_step()]

    def subscriber_step(self) -> Step:
        """Return a transaction with the schema changes only, for a database that receives the rows by replication."""
        base_script, function_script = install.functions()
        changes = [
            change
            for migration in self._numbered_migrations()
            if migration.version > self.reached
            for change in schema_changes(migration.text)
        ]
        statements = [
            *([] if self.version else [self._named("migration_schema"), self._named("migration_table")]),
            self._named("migration_assume_owner"),
            *([base_script, *changes, function_script] if self.installs_functions else changes),
            *self._replace_old_functions(),
        ]
        with_grants = self._copying_grants if self.version else keeping_backup_roles
        return self._transaction("changing the subscriber's schema", with_grants(statements))

    def _creation_step(self) -> Step:
        statements = [] if self.has_schema else [self._named("migration_schema")]
        base_script, function_script = install.functions()
        statements += [self._named("migration_assume_owner"), self._named("migration_table"), base_script]
        for migration in self.migrations:
            statements += [migration.text, self._record(migration, migration.version)]
        statements += [function_script, self._record_functions(), self._named("migration_label")]
        statements.append(self._named("ledger_insert", self.environment, self.now))
        return self._transaction("creating the ledger", [*self._guard(0), *keeping_backup_roles(statements)])

    def _completion_step(self) -> Step:
        statements = [
            *self._guard(0),
            *(self._record(migration, migration.version) for migration in self.dumped),
            self._named("migration_initial_rows"),
            self._named("ledger_insert", self.environment, self.now),
        ]
        return self._transaction("completing the empty ledger", statements)

    def _upgrade_steps(self) -> Iterator[Step]:
        if self.dumped:
            yield self._completion_step()
        guard = [*self._guard(self.reached), *self._require_stopped_workers()]
        new_functions = self._missing_base_functions()
        function_changes: list[str] = []
        incompatible = range(max(_FIRST_INCOMPATIBLE_VERSION, self.reached + 1), cutover_version(self.migrations) + 1)
        last_migrations: list[SchemaMigration] = []
        for migration in self._numbered_migrations():
            if last_migrations or migration.version in incompatible:
                last_migrations.append(migration)
                continue
            parts = divide(migration.text)
            function_changes += parts.function_changes
            if migration.version > self.reached:
                yield self._transaction(
                    f"applying {migration.label}",
                    [
                        *guard,
                        self._named("migration_assume_owner"),
                        *new_functions,
                        self._record(migration, -migration.version),
                        *self._copying_grants([*self._lock(parts.tables), *parts.statements]),
                    ],
                )
                new_functions = []
            if migration.version >= self.reached:
                yield from self._index_steps(parts.indexes)
                guard = self._guard(migration.version, parts.indexes)
        if last_migrations:
            function_changes += new_functions  # if no earlier step has created them
        yield self._last_step(guard, function_changes, last_migrations)

    def _last_step(
        self, guard: Sequence[str], function_changes: Sequence[str], migrations: Sequence[SchemaMigration]
    ) -> Step:
        """Return the transaction that applies ``migrations`` whole, replaces the functions and confirms the upgrade."""
        tables = divide("".join(migration.text for migration in migrations)).tables
        statements = [*guard, self._named("migration_assume_owner"), *self._lock(tables)]
        statements += [*self._require_stopped_workers(), *function_changes]
        for migration in migrations:
            statements += [self._record(migration, -migration.version), *self._copying_grants([migration.text])]
        if self.installs_functions:
            statements += [*install.functions(), self._record_functions()]
        statements += [*self._replace_old_functions(), *self._rebuild_parking()]
        statements += [self._named("migration_confirm", self.migrations[-1].version), self._named("migration_label")]
        applying = f"applying {', '.join(migration.label for migration in migrations)} and " if migrations else ""
        return self._transaction(f"{applying}installing the functions", statements)

    def _crosses_cutover(self) -> bool:
        return 0 < self.version < cutover_version(self.migrations)

    def _require_stopped_workers(self) -> list[str]:
        """Return the statement that notices a worker which started after the plan was made or printed."""
        is_required = self._crosses_cutover() and not self.force
        return [self._named("migration_require_stopped_workers", self.now, LIVE_US)] if is_required else []

    def _replace_old_functions(self) -> list[str]:
        """Return the statements that move the grants of an earlier release's functions to ours, and drop the former."""
        if not self._crosses_cutover():
            return []
        statements = split_statements("\n".join(install.functions()))
        grants = [statement for statement in statements if statement.startswith("GRANT")]
        return [self._named("migration_replace_old_functions"), *grants]

    def _rebuild_parking(self) -> list[str]:
        """Return the statements that repair ``parked_flow`` after 0.7.0, whose functions used another key for it."""
        if not self._crosses_cutover() or self.version < _PARKING_VERSION or "unpark_quotas_2" in self.functions:
            return []
        return [self._named("migration_forget_parked_flows"), self._named("migration_record_parked_flows", self.now)]

    def _index_steps(self, builds: Mapping[str, str]) -> Iterator[Step]:
        for name, build in builds.items():
            if self.indexes.get(name):
                continue
            queries = [build]
            if name in self.indexes:  # left invalid by an interrupted build
                queries.insert(0, self._named("migration_index_drop").replace("{index}", name))
            if not self.url.pooled:
                queries.insert(0, self._named("migration_index_settings", int(self.lock_wait_s * 1000)))
                queries.append(self._named("migration_index_settings_reset"))
            yield Step(f"building index {name}", tuple(map(self._render, queries)))

    def _copying_grants(self, statements: Iterable[str]) -> list[str]:
        """Surround statements with those that give their new tables and sequences the grants of the existing ones."""
        ungranted = _UNGRANTED_TABLES if self.version <= _UNGRANTED_VERSION else ()
        return [
            self._named("migration_remember_relations", _array(ungranted)),
            *statements,
            self._named("migration_copy_grants"),
        ]

    def _numbered_migrations(self) -> list[SchemaMigration]:
        return [migration for migration in self.migrations if migration.version != install.ROW]

    def _missing_base_functions(self) -> list[str]:
        """Return the statements that create the functions which the migrations' triggers refer to.

        Existing functions are replaced in the last step, because their new bodies may need the new tables.
        """
        statements = split_statements(install.functions()[0])
        return [statement for statement in statements if install.created_function(statement) not in self.functions]

    def _guard(self, reached: int, indexes: Iterable[str] = ()) -> list[str]:
        return [
            self._named("migration_settings", int(self.migration_wait_s * 1000)),
            self._named("migration_guard", reached, _array(indexes)),
        ]

    def _lock(self, tables: Sequence[str]) -> list[str]:
        names = _array(f"{self.url.schema}.{table}" for table in tables)
        locks = [self._named("migration_lock_tables", names, f"{self.lock_wait_s:g} s")] if tables else []
        return [*locks, self._named("migration_settings", _UNPLANNED_LOCK_WAIT_MS)]

    def _record(self, migration: SchemaMigration, version: int) -> str:
        return self._named("migration_insert", version, migration.name, migration.digest, migration.breaking, self.now)

    def _record_functions(self) -> str:
        return self._named("migration_functions", redrive.__version__, install.digest(), self.now)

    def _transaction(self, title: str, statements: Iterable[str]) -> Step:
        return Step(title, ("".join(map(self._render, (BEGIN, *statements, "COMMIT"))),))

    def _named(self, name: str, *params: object) -> str:
        text = get_statement(name, self.url.schema).dollar
        return _PARAMETER.sub(lambda match: sql_literal(params[int(match[1]) - 1]), text)

    def _render(self, text: str) -> str:
        """Return a statement, or a whole file with its final newline, as part of a script."""
        return text.replace("{schema}", self.url.schema) + ("" if text.endswith("\n") else ";\n")


def _array(names: Iterable[str]) -> str:
    return "{" + ",".join(names) + "}"
