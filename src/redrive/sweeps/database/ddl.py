"""The SQL that creates and upgrades redrive's tables and functions in a swept database."""

import logging
import re
from collections.abc import Iterator, Sequence
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection, MetaData, Table, Text
from sqlalchemy.schema import CreateColumn, CreateIndex, CreateTable
from sqlalchemy.sql.elements import quoted_name

from redrive.errors import ConfigError
from redrive.sweeps.database.columns import quote_table, split_name
from redrive.sweeps.database.guard import ANY_TENANT, EVERY_TENANT
from redrive.sweeps.database.tables import (
    GUARD,
    HOLD_CHANGE,
    POLICY,
    check_schema_access,
    compose,
    dialect_of,
    missing_columns,
    sql_text,
    statement,
)
from redrive.sweeps.policies.policy import Holds

TRIGGER_FUNCTION: Final = "redrive_guard_holds"
LEGACY_FUNCTION: Final = "redrive_guard_tenants"
FUNCTIONS: Final = {"redrive_merge_hold_changes": "void", TRIGGER_FUNCTION: "trigger"}
"""The result type of each function. Its body is the statement of the same name in ``sql/guard.sql``."""
_log = logging.getLogger("redrive.cleanup")


class Ddl:
    """Generates statements for one database, and executes none.

    Names are schema-qualified, so the statements also work in a migration, which has another search path.
    """

    def __init__(self, db: Connection) -> None:
        """Choose the schema for redrive's tables: the installed one, a separate one, or else the current one."""
        self._db = db
        self._dialect = dialect_of(db)
        # A dialect with positional parameters would double each percent sign.
        self._compiler: Any = type(db.dialect)(paramstyle="named")  # type: ignore[call-arg]
        # SQLAlchemy learns how to write a backslash only when it connects.
        vars(self._compiler)["_backslash_escapes"] = getattr(db.dialect, "_backslash_escapes", False)
        self._metadata = MetaData()
        self.schema = ""
        """The quoted schema of redrive's tables. Empty on SQLite."""
        self.separate_schema = ""
        """The quoted schema that a new installation prefers. Empty on SQLite."""
        self._schemas: Any = None
        if self._dialect == "postgres":
            self._schemas = schemas = db.execute(statement("install_schemas")).one()
            if schemas.installed is None:
                check_schema_access(db)
            if schemas.current is None:
                hint = "add your tables' schema"
                raise ConfigError("the search_path contains no usable schema", param="database", hint=hint)
            self.separate_schema = schemas.separate
            can_use_separate = schemas.present or schemas.may_create
            self.schema = schemas.installed or (schemas.separate if can_use_separate else schemas.current)

    @property
    def is_separate(self) -> bool:
        """Whether redrive's tables are, or will be, in a PostgreSQL schema of their own."""
        return bool(self.schema) and self.schema == self.separate_schema

    def exists(self, table: Table) -> bool:
        """Return whether one of redrive's tables is installed."""
        return sa.inspect(self._db).has_table(table.name)

    def qualified(self, table: Table) -> Table:
        """Return a copy of one of redrive's tables, in the schema where it is or will be installed."""
        schema = self._schema_of(table.name)
        key = f"{schema}.{table.name}" if schema else table.name
        if key not in self._metadata.tables:
            for foreign_key in table.foreign_keys:
                self.qualified(foreign_key.column.table)
            table.to_metadata(self._metadata, schema=schema)  # type: ignore[arg-type]
        return self._metadata.tables[key]

    def name(self, table: Table) -> str:
        """Return the qualified, quoted name of one of redrive's tables."""
        return str(self._compiler.identifier_preparer.format_table(self.qualified(table)))

    def render(self, element: sa.ClauseElement) -> str:
        """Compile a statement to SQL, with its values inline."""
        return str(element.compile(dialect=self._compiler, compile_kwargs={"literal_binds": True})).strip()

    def create_schema(self) -> Iterator[str]:
        """Yield the statement that creates redrive's schema, if this is a new installation on PostgreSQL."""
        schemas = self._schemas
        if schemas is None or schemas.installed or schemas.present:
            return
        if schemas.may_create:
            yield compose("create_schema", schema=self.schema)
        else:
            _log.warning(
                "this role cannot create the schema %s, so the redrive_* tables are installed in %s;"
                " exclude them from generated migrations",
                schemas.separate,
                schemas.current,
            )

    def create_tables(self, tables: Sequence[Table]) -> Iterator[str]:
        """Yield the statements that create the missing tables and columns."""
        for table in tables:
            if self.exists(table):
                for column in missing_columns(self._db, [table]):
                    yield compose("add_column", table=self.name(table), column=self.render(CreateColumn(column)))
            elif table in (HOLD_CHANGE, GUARD, POLICY):
                yield from self.render_script(f"create_{table.name.removeprefix('redrive_')}")
            else:
                yield self.render(CreateTable(self.qualified(table)))

    def create_indexes(self, tables: Sequence[Table]) -> Iterator[str]:
        """Yield the statements that create the missing indexes."""
        for table in tables:
            names = set(self._db.scalars(statement("index_names", self._dialect), {"name": table.name}))
            missing = [index for index in self.qualified(table).indexes if index.name not in names]
            yield from sorted(self.render(CreateIndex(index)) for index in missing)

    def upgrade_hold_change(self) -> list[str]:
        """Return the statements that merge the rows of an earlier release's counter table and add its primary key."""
        if not self.exists(HOLD_CHANGE) or self._db.scalar(statement("hold_change_is_current", self._dialect)):
            return []
        return self.render_script("upgrade_hold_change", create=self.render_template("create_hold_change"))

    def count_holds(self, holds: Holds) -> Iterator[str]:
        """Yield the statement that initializes each tenant's counter of legal hold changes to its number of holds.

        Tenants that already have a counter are left unchanged.
        """
        schema, table = self._schema_of(holds.table), split_name(holds.table)[1]
        counter = self.qualified(HOLD_CHANGE)
        name = None if holds.tenant == ANY_TENANT else holds.tenant
        column = sa.literal(EVERY_TENANT) if name is None else sa.column(quoted_name(name, True))
        tenant = sa.func.lower(sa.func.coalesce(sa.cast(column, Text), EVERY_TENANT)).label("tenant")
        tenants = sa.select(tenant).select_from(sa.table(quoted_name(table, True), schema=schema)).subquery("holds")
        uncounted = sa.select(tenants).where(~sa.exists().where(counter.c.tenant == tenants.c.tenant))
        if not self.exists(HOLD_CHANGE) or self._db.execute(uncounted.limit(1)).first():
            counts = uncounted.add_columns(sa.func.count()).group_by(tenants.c.tenant)
            yield self.render(sa.insert(counter).from_select(["tenant", "changes"], counts))

    def installed_function(self, name: str) -> sa.Row[Any] | None:
        """Return the qualified name, body and settings of one of redrive's functions, if it is installed."""
        return self._db.execute(statement("installed_function"), {"name": name}).first() if self.schema else None

    def function_name(self, name: str) -> str:
        """Return a function's qualified name. An installed function stays in its schema, since triggers refer to it."""
        installed = self.installed_function(name)
        return f"{self.schema}.{name}" if installed is None else str(installed.name)

    def create_functions(self) -> Iterator[str]:
        """Yield the statements that create the missing and outdated functions."""
        if not self.schema:
            return
        # The separate schema is always included, so that the tables can be moved there.
        schemas = [self.function_name(name).rpartition(".")[0] for name in FUNCTIONS]
        path = ", ".join(dict.fromkeys([self.schema, self.separate_schema, *schemas, "pg_temp"]))
        for name, result in FUNCTIONS.items():
            body, installed = f"\n{self.render_template(name)}\n", self.installed_function(name)
            if installed is None or (installed.body, installed.settings) != (body, f"search_path={path}"):
                yield self.render_template(
                    "create_function", name=self.function_name(name), result=result, path=path, body=body
                )
            if installed is None and name == TRIGGER_FUNCTION:
                yield self.render_template("restrict_trigger_function", name=self.function_name(name))

    def _schema_of(self, table: str) -> str | None:
        """Return the unquoted schema of a table, or redrive's schema if the table does not exist. None on SQLite."""
        if not self.schema:
            return None
        location = self._db.scalar(statement("table_schema"), {"name": quote_table(table)}) or self.schema
        return str(self._db.scalar(statement("schema_name"), {"schema": location}))

    def render_template(self, template: str, /, **values: str) -> str:
        """Return a statement without its leading comment, and with each ``<name>`` replaced."""
        text = re.sub(r"\A(--.*\n)+", "", sql_text(template, self._dialect)).strip()
        return re.sub(r"<(\w+)>", lambda match: {"schema": self.schema, **values}[match[1]], text)

    def render_script(self, template: str, /, **values: str) -> list[str]:
        """Return the statements of a template, each of which ends a line with a semicolon."""
        return self.render_template(template, **values).removesuffix(";").split(";\n")
