"""SQLite's built-in corruption check."""

from __future__ import annotations

from redrive.ledger.sqlite import migrate
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.tx import Tx


def damage(tx: Tx) -> list[str]:
    """Read the whole ledger and return one message per storage error.

    Application tables in the same file are skipped. They may need functions or collations that only the application
    defines, and their constraint violations are not ledger corruption.
    """
    there = [name for kind, name in tx.rows(sql("schema_names")) if kind == "table"]
    known = migrate.names(migrate.migrations()[-1].version)
    own = [name for name in there if name.lower() in known]
    if own == there:
        found = tx.rows("PRAGMA quick_check")
    else:
        found = [row for name in own for row in tx.rows(sql("table_check"), (name,))]
    return [line for (line,) in found if line != "ok"]
