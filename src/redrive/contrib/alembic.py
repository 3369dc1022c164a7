"""Keeps Alembic's autogenerate from dropping redrive's tables in a database that your application shares with it."""

import re
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from typing import Any, Final

from sqlalchemy import Connection, MetaData, column, func, inspect, select, table

from redrive.errors import ConfigError
from redrive.ledger import migrate

__all__ = ["ignore_redrive_tables"]

_PREFIX: Final = "redrive_"
"""Prefix of the tables that sweeps and the webhook inbox create beside the application's tables."""
_VERSIONS: Final = "schema_migration"
_LEDGER_MARKERS: Final = frozenset({_VERSIONS, "delivery_state"})
_PACKAGES: Final = {"sqlite": "redrive.ledger.sqlite", "postgresql": "redrive.ledger.postgres"}
_NEW_TABLE: Final = re.compile(
    r"^(?:CREATE (?:UNLOGGED )?TABLE|ALTER TABLE \S+ RENAME TO) (?:\{schema\}\.)?(\w+)", re.MULTILINE
)


def ignore_redrive_tables(
    connection: Connection, target_metadata: MetaData | Sequence[MetaData] | None
) -> Callable[[str | None, str, Mapping[Any, str | None]], bool]:
    """Return a value for Alembic's ``include_name`` option that hides redrive's tables from autogenerate.

    It hides the ledger, and the tables named ``redrive_...`` that are not in your metadata. Autogenerate raises
    :class:`ConfigError` if one of your models has the name of a ledger table, or if a newer release of redrive has
    migrated a ledger in the default schema.

    Args:
        connection: The connection that you pass to ``context.configure``.
        target_metadata: The metadata that you pass to ``context.configure``.
    """
    collections = [target_metadata] if isinstance(target_metadata, MetaData) else target_metadata or []

    # Query only during autogenerate. An earlier query would begin a transaction, which Alembic would never commit.
    @cache
    def hidden_tables(schema: str | None) -> set[str]:
        inspector = inspect(connection)
        default_schema = inspector.default_schema_name
        existing_tables = set(inspector.get_table_names(schema))
        models = {
            model.name
            for metadata in collections
            for model in metadata.tables.values()
            if (model.schema or default_schema) == (schema or default_schema)
        }
        hidden = {name for name in existing_tables - models if name.startswith(_PREFIX)}
        if existing_tables >= _LEDGER_MARKERS:
            ledger_tables = existing_tables if schema else existing_tables & _ledger_tables(connection)
            if conflicts := models & ledger_tables:
                raise ConfigError(
                    f"these models have the names of redrive's ledger tables: {', '.join(sorted(conflicts))}",
                    param="target_metadata",
                    hint="rename your tables, or give the ledger its own file or schema",
                )
            hidden |= ledger_tables
        return hidden

    def include_name(name: str | None, type_: str, parent_names: Mapping[Any, str | None]) -> bool:
        return type_ != "table" or name not in hidden_tables(parent_names.get("schema_name"))

    return include_name


def _ledger_tables(connection: Connection) -> set[str]:
    """Return the table names of the ledger in the connection's default schema."""
    migrations = migrate.load(_PACKAGES[connection.dialect.name])
    versions = table(_VERSIONS, column("version"))
    if (connection.scalar(select(func.max(versions.c.version))) or 0) > migrations[-1].version:
        raise ConfigError(
            "a newer release of redrive has migrated the ledger, so this release cannot list its tables",
            hint="upgrade redrive where you run Alembic",
        )
    return {_VERSIONS, *(name for migration in migrations for name in _NEW_TABLE.findall(migration.text))}
