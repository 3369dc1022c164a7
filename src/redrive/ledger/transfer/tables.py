"""Load the tables of a SQLite ledger into an empty PostgreSQL ledger.

Tables, columns and sequences are read from the catalogs. Any difference between the two schemas is an error, unless it
is declared here or handled by a ``read_TABLE`` statement.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from contextlib import closing
from itertools import compress
from typing import Final

from redrive.domain.policy import ResolvedPolicy
from redrive.errors import Conflict, LedgerError, LedgerVersion
from redrive.ledger.postgres.connect import driver
from redrive.ledger.postgres.statements import render_sql
from redrive.ledger.postgres.tx import PsycopgTx
from redrive.ledger.sqlite.tx import RawTx
from redrive.ledger.tables.destinations import store_policy
from redrive.ledger.transfer.statements import statement
from redrive.ledger.tx import Row

_SQLITE_ONLY: Final = frozenset({"schema_migration", "ledger_time", "purging"})
_POSTGRES_ONLY: Final = frozenset({"schema_migration", "parked_flow", "parking_wakeup"})
"""Tables that are not copied. Workers park throttled deliveries again as they claim."""
_POSTGRES_ONLY_COLUMNS: Final = frozenset({"delivery_state.parked", "delivery_state.limited", "pending_key.gap_at"})
_DERIVED: Final = frozenset({"repeat.number"})
"""SQLite columns that PostgreSQL computes in its queries."""
_SEEDED: Final = frozenset({"ledger", "retention"})
"""Tables that have a row in a new ledger."""
_UNOWNED_SEQUENCES: Final = {"delivery_seq": ("identity", "seq"), "event_seq": ("event", "event_seq")}
_BATCH_ROWS: Final = 5000
_BATCH_BYTES: Final = 4 << 20
_SCHEMA_HINT: Final = "nothing was copied; both ledgers need the unmodified schema of this release"


def count_rows(source: RawTx, tables: Iterable[str]) -> dict[str, int]:
    """Return the number of rows in each of the ledger's tables that must be copied."""
    return {table: source.rows(statement("count", table))[0][0] for table in tables if table not in _SQLITE_ONLY}


def load(source: RawTx, target: PsycopgTx, counts: Mapping[str, int], progress: Callable[[int, int], None]) -> None:
    """Copy the tables in ``counts`` within the target's open transaction."""
    _check_columns(source, target, counts)
    check_empty(target, counts.keys())  # before locking, so that a mistaken URL does not stall a live ledger
    for table in counts:
        target.run(statement("lock", table))
    check_empty(target, counts.keys())
    copied_rows, total = 0, sum(counts.values())
    for table in counts:
        target.run(statement("disable_triggers", table))
        if table in _SEEDED:
            target.run(statement("clear", table))
        for batch_rows in _copy_table(source, target, table):
            copied_rows += batch_rows
            progress(copied_rows, total)
        target.run(statement("enable_triggers", table))
        if counts[table]:
            target.run(statement("analyze", table))
    for destination, spec in source.conn.execute(statement("destination_policies")):
        store_policy(target, destination, ResolvedPolicy.from_spec(spec))
    _advance_sequences(target)


def _columns(source: RawTx, table: str) -> list[str]:
    with closing(source.conn.execute(statement("read", table))) as cursor:
        return [column[0] for column in cursor.description]


def _check_columns(source: RawTx, target: PsycopgTx, tables: Iterable[str]) -> None:
    source_columns = {f"{table}.{column}" for table in tables for column in _columns(source, table)} - _DERIVED
    catalog = target.rows(statement("columns"))
    target_columns = {
        f"{table}.{column}" for table, columns in catalog if table not in _POSTGRES_ONLY for column in columns
    }
    for database, extra in (
        ("SQLite", source_columns - target_columns),
        ("PostgreSQL", target_columns - source_columns - _POSTGRES_ONLY_COLUMNS),
    ):
        if extra:
            raise LedgerVersion(f"columns exist only on {database}: {', '.join(sorted(extra))}", hint=_SCHEMA_HINT)


def check_empty(target: PsycopgTx, tables: Set[str]) -> None:
    if nonempty_tables := [table for table in sorted(tables - _SEEDED) if target.rows(statement("any_row", table))]:
        raise Conflict(
            f"the target ledger is not empty: it has rows in {', '.join(nonempty_tables)}",
            param="to",
            hint="nothing was copied; choose a new database, or a new schema with ?schema=NAME",
        )


def _copy_table(source: RawTx, target: PsycopgTx, table: str) -> Iterator[int]:
    """Yield the row count of each COPY. With a single COPY, libpq would buffer without limit for a slow server."""
    columns = _columns(source, table)
    column_mask = [f"{table}.{column}" not in _DERIVED for column in columns]
    copy_sql = render_sql(statement("write", table, list(compress(columns, column_mask))), target.schema).dollar
    cursor = target.conn.cursor()
    for batch in _batches(source.conn.execute(statement("read", table))):
        try:
            with cursor.copy(copy_sql) as copy:
                for row in batch:
                    copy.write_row(tuple(compress(row, column_mask)))
        except (driver().DataError, driver().IntegrityError) as exc:
            problem = str(exc).splitlines()[0]  # later lines quote the row, which may contain a payload
            hint = "nothing was copied, and the SQLite ledger is unchanged; to check it, run: redrive ledger verify"
            raise LedgerError(f"PostgreSQL rejected a row of table {table}: {problem}", hint=hint) from None
        yield cursor.rowcount


def _batches(rows: Iterable[Row]) -> Iterator[list[Row]]:
    batch, size = [], 0
    for row in rows:
        batch.append(row)
        size += sum([len(value) for value in row if isinstance(value, (bytes, str))])
        if len(batch) == _BATCH_ROWS or size >= _BATCH_BYTES:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch


def _advance_sequences(target: PsycopgTx) -> None:
    for oid, name, *owner in target.rows(statement("sequences")):
        table, column = _UNOWNED_SEQUENCES.get(name, owner)
        if table is None:
            raise LedgerVersion(f"the target has an unknown sequence: {name}", hint=_SCHEMA_HINT)
        target.run(statement("advance", table, [column]), (oid,))
