"""SQL statements whose table and column names come from the database catalogs."""

from collections.abc import Sequence
from importlib.resources import files
from typing import Final

from redrive.ledger.statements import read, strip_comments

_SQL_DIR: Final = files("redrive.ledger.transfer") / "sql"
_STATEMENTS: Final = read(_SQL_DIR, "sqlite") | read(_SQL_DIR, "postgres")


def statement(name: str, table: str = "", columns: Sequence[str] = ()) -> str:
    """Return the SQL of a named statement, preferring a version written for ``table``."""
    text = strip_comments(_STATEMENTS.get(f"{name}_{table}", _STATEMENTS[name]))
    return text.replace("{table}", _quoted(table)).replace("{columns}", ", ".join(map(_quoted, columns)))


def _quoted(identifier: str) -> str:
    return '"' + identifier.replace('"', '""') + '"'
