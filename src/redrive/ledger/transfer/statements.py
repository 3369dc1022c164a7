"""SQL statements whose table and column names come from the database catalogs."""

from __future__ import annotations

from collections.abc import Sequence
from importlib.resources import files
from typing import Final

from redrive.ledger.statements import bare, read

_FOLDER: Final = files("redrive.ledger.transfer") / "sql"
_TEXTS: Final = read(_FOLDER, "sqlite") | read(_FOLDER, "postgres")


def statement(name: str, table: str = "", columns: Sequence[str] = ()) -> str:
    """Return the SQL of a named statement, preferring a version written for ``table``."""
    text = bare(_TEXTS.get(f"{name}_{table}", _TEXTS[name]))
    return text.replace("{table}", _quoted(table)).replace("{columns}", ", ".join(map(_quoted, columns)))


def _quoted(identifier: str) -> str:
    return '"' + identifier.replace('"', '""') + '"'
