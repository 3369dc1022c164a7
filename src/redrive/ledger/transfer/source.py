"""The SQLite side of a copy: locking the file, listing its tables and making it read-only."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import NamedTuple

from redrive.domain.ports import LIVE_US
from redrive.errors import Conflict, InvalidInput, LedgerVersion
from redrive.ledger import opening
from redrive.ledger.sqlite import migrate
from redrive.ledger.sqlite.clock import wall_us
from redrive.ledger.sqlite.connect import connect, path_of, read_schema_version, translate_errors
from redrive.ledger.sqlite.enqueue import advance_clock
from redrive.ledger.sqlite.tx import RawTx
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.transfer.statements import statement
from redrive.process.dry_run import stop_if_dry_run


class Retirement(NamedTuple):
    """The audit entry of the copy that made a ledger read-only."""

    entry: int
    digest: bytes
    target: str


@contextmanager
def locked(url: str, environment: str) -> Iterator[RawTx]:
    """Hold the ledger's write lock. The transaction is rolled back unless the caller commits it."""
    if opening.is_postgres(url):
        hint = "pass --ledger sqlite:///PATH; to move between PostgreSQL servers, use pg_dump"
        raise InvalidInput("this command needs a SQLite ledger", param="ledger", hint=hint)
    path = path_of(url)
    with closing(connect(path)) as conn, translate_errors(path):
        conn.execute("PRAGMA cache_size = -2048")  # sequential reads gain nothing from a large cache
        conn.execute("BEGIN IMMEDIATE")
        migrate.check(conn, path)
        migrate.check_environment(conn, path, environment)
        if read_schema_version(conn, path) > migrate.migrations()[-1].version:
            raise LedgerVersion(f"ledger {path} was migrated by a newer release", hint="upgrade redrive on this host")
        yield RawTx(conn)


def check_stopped(tx: RawTx, now: int) -> None:
    """Raise :class:`Conflict` if a worker has a recent heartbeat and has not stopped."""
    if workers := tx.rows(sql("migration_workers"), (now - LIVE_US,)):
        raise Conflict(
            "workers are running: " + ", ".join(f"PID {pid} on {host}" for host, pid, _ in workers),
            hint="stop them first; if they were killed, or if this file is a backup, "
            f"wait {LIVE_US // 1_000_000} seconds for their heartbeats to expire",
        )


def table_names(tx: RawTx) -> tuple[list[str], list[str]]:
    """Return the names of the ledger's tables, and those of all other tables in the file."""
    tables = {name for kind, name in tx.rows(sql("schema_names")) if kind == "table"}
    ledger_tables = migrate.names(migrate.migrations()[-1].version)
    return sorted(tables & ledger_tables), sorted(tables - ledger_tables)


def retirement(tx: RawTx) -> Retirement | None:
    """Return the copy that made the ledger read-only, or None if the ledger is writable."""
    return next(map(Retirement._make, tx.rows(statement("retirement"))), None)


def retire(tx: RawTx, now: int, target: str, actor: str, reason: str | None) -> None:
    """Record the copy in the audit log, and reject all later writes."""
    append_audit(tx, advance_clock(tx, now), actor, "ledger.copied", "ledger", reason, after=target)
    tx.run(statement("retire"))


def reopen(url: str, environment: str, *, actor: str, reason: str) -> bool:
    """Make a copied ledger writable again. Return False if it already was writable."""
    with locked(url, environment) as tx:
        if retirement(tx) is None:
            return False
        tx.run(statement("reopen"))
        append_audit(tx, advance_clock(tx, wall_us()), actor, "ledger.reopened", "ledger", reason)
        stop_if_dry_run()
        tx.run("COMMIT")
    return True
