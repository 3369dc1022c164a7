"""SQLite's built-in corruption check."""

from redrive.ledger.sqlite import migrate
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.tx import Tx


def find_corruption(tx: Tx) -> list[str]:
    """Read the whole ledger and return one message per storage error.

    Application tables in the same file are skipped. They may need functions or collations that only the application
    defines, and their constraint violations are not ledger corruption.
    """
    all_tables = [name for kind, name in tx.rows(sql("schema_names")) if kind == "table"]
    ledger_names = migrate.names(migrate.migrations()[-1].version)
    ledger_tables = [name for name in all_tables if name.lower() in ledger_names]
    if ledger_tables == all_tables:
        rows = tx.rows("PRAGMA quick_check")
    else:
        rows = [row for name in ledger_tables for row in tx.rows(sql("table_check"), (name,))]
    return [line for (line,) in rows if line != "ok"]
