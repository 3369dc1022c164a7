"""``redrive check`` on a SQLite ledger."""

import asyncio
import os
import sqlite3
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from urllib.parse import quote

from redrive.domain.delivery import NewDelivery
from redrive.domain.policy import JOBS
from redrive.domain.ports import LaneDemand
from redrive.errors import RedriveError
from redrive.ledger import checks
from redrive.ledger.base import EnqueueRequest
from redrive.ledger.checks import CheckResult
from redrive.ledger.migrate import copy_error, cutover_version
from redrive.ledger.sqlite import migrate
from redrive.ledger.sqlite.clock import LedgerClock, wall_us
from redrive.ledger.sqlite.connect import connect, path_of, read_schema_version, translate_errors, wal_defect
from redrive.ledger.sqlite.ledger import SqliteLedger, create
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.sqlite.tx import RawTx
from redrive.ledger.tables.location import is_copy


def run_checks(url: str, environment: str) -> Iterator[CheckResult]:
    """Run all checks. Raise if the file cannot be opened or belongs to another environment."""
    path = path_of(url)
    with closing(connect(path, read_only=not os.access(path, os.W_OK))) as conn:
        version = read_schema_version(conn, path)
        yield checks.ok("ledger", path)
        defect = wal_defect()
        yield (
            checks.ok("sqlite", sqlite3.sqlite_version)
            if defect is None
            else checks.warning("sqlite", sqlite3.sqlite_version, defect)
        )
        yield _check_writable(conn, path)
        yield _check_claim()
        if version:
            migrate.check_environment(conn, path, environment)
            yield checks.ok("environment", environment)
        try:
            pending = migrate.pending(conn, path).todo
        except RedriveError as error:
            yield checks.check_from_error("schema", error)
        else:
            yield from checks.check_schema_version(migrate.migrations(), version)
            if version and not pending and is_copy(RawTx(conn)):
                yield checks.check_from_error("location", copy_error(str(path)))
        if version:
            yield from _check_alembic(conn, path)
        if version >= cutover_version(migrate.migrations()):
            with translate_errors(path):
                (ledger_time,) = conn.execute(sql("clock_read")).fetchone()
            # A stored time in the past is normal: it is the time of the last write.
            yield checks.clock(min(0, wall_us() - ledger_time), 0, "ledger time")


def _check_alembic(conn: sqlite3.Connection, path: Path) -> Iterator[CheckResult]:
    """Warn if Alembic manages the ledger's file, because its autogenerate drops the tables that it does not know."""
    with translate_errors(path):
        objects = conn.execute(sql("schema_names")).fetchall()
    if ("table", "alembic_version") in objects:
        advice = "make sure that env.py sets include_name to redrive.contrib.alembic.ignore_redrive_tables(...)"
        yield checks.warning("alembic", "manages this file, and by default drops the ledger's tables", advice)


def _check_claim() -> CheckResult:
    """Check that claims work with this SQLite library, using a temporary ledger."""
    advice = f"workers cannot run on SQLite {sqlite3.sqlite_version}: upgrade redrive or use another Python build"
    try:
        # A separate thread, because the caller may already be running an event loop.
        with tempfile.TemporaryDirectory(prefix="redrive-check-") as folder, ThreadPoolExecutor(1) as pool:
            claimed = pool.submit(asyncio.run, _claims_test_job(f"sqlite:///{quote(folder)}/check.db")).result()
    except OSError as error:
        return checks.warning("claim", f"not tested: {error}", "set TMPDIR to a writable directory")
    except Exception as error:
        return checks.failed("claim", f"{type(error).__name__}: {error}", advice)
    if not claimed:
        return checks.failed("claim", "the test job was not returned intact", advice)
    return checks.ok("claim", "claimed a test job in a temporary ledger")


async def _claims_test_job(url: str) -> bool:
    job = NewDelivery(bytes(16), "check", "check", "", JOBS, payload_hash=bytes(32), payload=b"{}")
    routes = [(job.handler, job.envelope_version)]
    create(url, "check", LedgerClock())
    with closing(SqliteLedger(url, "check", LedgerClock())) as ledger:
        await ledger.submit_async(EnqueueRequest("check", "check", [job]), {})
        worker = await ledger.register_worker("check", routes)
        claimed = await ledger.claim(worker, routes, LaneDemand(1), lease_us=60_000_000)
    return [lease.payload for lease in claimed.leases] == [job.payload]


def _check_writable(conn: sqlite3.Connection, path: Path) -> CheckResult:
    with translate_errors(path):
        if ("trigger", "redrive_retired") in conn.execute(sql("schema_names")).fetchall():
            return checks.failed("writable", "no, it was copied to PostgreSQL", "use the PostgreSQL URL")
    # SQLite creates the write-ahead log in the same directory.
    if os.access(path, os.W_OK) and os.access(path.parent, os.W_OK | os.X_OK):
        return checks.ok("writable", "yes")
    return checks.failed("writable", "no", "check the permissions of the file and its directory")
