"""Copy a SQLite ledger to PostgreSQL so that its work is never runnable in both.

Each database has one transaction. SQLite's holds the write lock, makes the ledger read-only and commits first, so no
write is accepted after the rows were read. After a crash, running the copy again completes it:

- Before either commit, the source is unchanged and the target is empty.
- Between the commits, the source is read-only and the target is empty. The rows are copied again.
- After both, the target contains the source's audit entry for the copy, and nothing remains to be done.
"""

import time
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass

from redrive.domain.units import SECOND
from redrive.errors import Conflict, InvalidInput
from redrive.ledger import opening
from redrive.ledger.postgres import migrate
from redrive.ledger.postgres.connect import PostgresUrl, connect, translate_errors
from redrive.ledger.postgres.tx import PsycopgTx
from redrive.ledger.records import Record
from redrive.ledger.sqlite.clock import ALARM_US, wall_us
from redrive.ledger.sqlite.tx import RawTx
from redrive.ledger.statements import ledger_now, sql
from redrive.ledger.tables.location import is_copy, record_location
from redrive.ledger.times import format_span
from redrive.ledger.transfer import source as sqlite
from redrive.ledger.transfer import tables
from redrive.ledger.transfer.statements import statement
from redrive.process.dry_run import current_dry_run, stop_if_dry_run


@dataclass(frozen=True, slots=True)
class CopyResult(Record):
    """The result of copying a ledger."""

    target: str
    """The target's URL, without a password."""
    rows: dict[str, int]
    """Rows copied from each table. Empty if an earlier run had completed the copy."""
    other_tables: tuple[str, ...]
    """Tables in the SQLite file that are not part of the ledger."""


def copy_ledger(
    url: str,
    to: str,
    environment: str,
    *,
    actor: str,
    reason: str | None = None,
    ledger_only: bool = False,
    progress: Callable[[int, int], None] = lambda copied, total: None,
    clock: Callable[[], int] | None = None,
) -> CopyResult:
    """Copy the SQLite ledger at ``url`` to the PostgreSQL URL ``to``, and make the source read-only.

    ``clock`` (microseconds UTC) replaces the host's and the server's clocks in tests.

    Raises:
        Conflict: Workers are running, the target is not empty, the source was copied to another target or its time is
            ahead of the server's, or the file has other tables and ``ledger_only`` is not set.
        LedgerVersion: The schemas do not match.
    """
    if not opening.is_postgres(to):
        raise InvalidInput("the target is not a PostgreSQL URL", param="to", hint="use postgresql://user@host/database")
    opening.check_url(to)
    address, now = PostgresUrl.parse(to), (clock or wall_us)()
    with sqlite.locked(url, environment) as source, translate_errors(address.where), closing(connect(address)) as conn:
        target = PsycopgTx(conn, address.schema)
        ledger_tables, other_tables = sqlite.table_names(source)
        schema_exists = migrate.read_schema_version(conn, address) > 0
        previous_copy = sqlite.retirement(source)
        if previous_copy is None:
            sqlite.check_stopped(source, now)
            if other_tables and not ledger_only:
                raise Conflict(
                    "the file has tables that are not part of the ledger and would not be copied: "
                    f"{', '.join(other_tables)}",
                    hint="pass --ledger-only to leave them in SQLite, and set database in any cleanup policy that "
                    "sweeps them",
                )
            sqlite.retire(source, now, address.where, actor, reason)
        elif schema_exists and target.rows(statement("has_entry"), (previous_copy.entry, previous_copy.digest)):
            return CopyResult(address.where, {}, tuple(other_tables))
        elif not schema_exists or previous_copy.target != address.where:  # an interrupted copy always leaves its schema
            raise Conflict(
                f"this ledger was already copied to {previous_copy.target}",
                param="to",
                hint="a second copy would run the same work twice; "
                "to abandon the first, run: redrive ledger reopen --reason TEXT",
            )
        is_dry_run = current_dry_run() is not None
        if not schema_exists and not is_dry_run:
            migrate.apply(conn, address, environment)
        if schema_exists or not is_dry_run:
            migrate.check(conn, address)
            migrate.check_environment(conn, address, environment)
        counts = tables.count_rows(source, ledger_tables)
        if schema_exists and is_dry_run:
            tables.check_empty(target, counts.keys())
        stop_if_dry_run(
            f"copy {sum(counts.values()):,} rows to {address.where}", "make the SQLite ledger read-only", rows=counts
        )

        target.run("BEGIN ISOLATION LEVEL READ COMMITTED")
        target.run(sql("transaction_settings"), ("" if clock is None else str(clock()),))
        target.run(sql("migration_settings"), ("10s",))
        _wait_for_server_clock(source, target)
        tables.load(source, target, counts, progress)
        if not is_copy(source):  # moving a copy must not make it a second original
            record_location(target)
        source.run("COMMIT")
        target.run("COMMIT")
    return CopyResult(address.where, counts, tuple(other_tables))


def _wait_for_server_clock(source: RawTx, target: PsycopgTx) -> None:
    """Wait out a small clock skew, because ledger time must not move backwards."""
    skew_us = ledger_now(source, 0) - ledger_now(target, 0)
    if skew_us > ALARM_US:
        raise Conflict(
            f"the SQLite ledger's time is {format_span(skew_us)} ahead of the PostgreSQL server's clock",
            hint="nothing was copied; synchronize both hosts' clocks, then run: redrive ledger verify --repair-clock",
        )
    time.sleep(max(skew_us, 0) / SECOND)
