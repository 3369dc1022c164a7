"""Detect row-level security, which could hide expired rows and legal holds from a sweep."""

from sqlalchemy import Connection

from redrive.errors import ConfigError
from redrive.sweeps.database.columns import quote_table
from redrive.sweeps.database.tables import statement


def check_row_security(db: Connection, table: str) -> None:
    """Raise :class:`ConfigError` if row-level security restricts the current role's access to a table."""
    if db.dialect.name == "postgresql" and (role := db.scalar(statement("row_security"), {"name": quote_table(table)})):
        raise ConfigError(
            f"row-level security on {table} may hide rows from role {role}",
            param="cleanup",
            hint=f"sweep as the table's owner (unless security is forced), or run: ALTER ROLE {role} BYPASSRLS",
        )
