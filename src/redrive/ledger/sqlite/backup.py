"""Online backup of the SQLite file."""

import os
import sqlite3
import tempfile
from contextlib import closing, suppress
from pathlib import Path

from redrive.domain.event_filter import filter_matches
from redrive.errors import Conflict, InvalidInput, LedgerCorrupt
from redrive.ledger.sqlite import migrate
from redrive.ledger.sqlite.connect import connect, flush_commits, match_file_permissions, path_of, translate_errors
from redrive.ledger.sqlite.structure import find_corruption
from redrive.ledger.sqlite.tx import RawTx
from redrive.ledger.statements import sql
from redrive.ledger.tables.location import adds_location
from redrive.process.dry_run import stop_if_dry_run


def backup(url: str, environment: str, copy: Path) -> None:
    """Copy a consistent snapshot of the file, including application tables, without blocking writers.

    ``copy`` appears only after it is complete and synced to disk.

    Raises:
        Conflict: ``copy`` already exists.
        LedgerCorrupt: The ledger is corrupt.
    """
    path = path_of(url)
    with closing(connect(path, read_only=not os.access(path, os.W_OK))) as conn:
        has_location = not adds_location(migrate.pending(conn, path).todo)
        migrate.check_environment(conn, path, environment)
        try:
            _write_copy(conn, path, copy, has_location=has_location)
        except FileExistsError:
            raise Conflict(f"{copy} already exists", param="file", hint="choose another file name") from None
        except OSError as exc:
            raise InvalidInput(f"{copy} cannot be written: {exc.strerror}", param="file") from exc


def _write_copy(conn: sqlite3.Connection, path: Path, copy: Path, *, has_location: bool) -> None:
    if os.path.lexists(copy):
        raise FileExistsError
    handle, name = tempfile.mkstemp(prefix=f".{copy.name}.", dir=copy.parent)
    os.close(handle)
    temp_path = Path(name)
    try:
        stop_if_dry_run(f"copy the ledger to {copy}", file=str(copy))
        match_file_permissions(path, temp_path)
        with translate_errors(copy), closing(sqlite3.connect(temp_path)) as target:
            flush_commits(target)
            conn.backup(target)
        _check_copy(temp_path, path)
        if has_location:
            _forget_location(temp_path)
        temp_path.rename(copy)
        _fsync_directory(copy.parent)
    finally:
        for suffix in ("", "-journal", "-wal", "-shm"):
            with suppress(OSError):
                temp_path.with_name(temp_path.name + suffix).unlink()


def _check_copy(temp_path: Path, path: Path) -> None:
    """Check the copy for corruption now rather than at restore time: SQLite copies corrupt pages unchanged."""
    with translate_errors(path), closing(sqlite3.connect(temp_path)) as conn:
        conn.create_function("filter_matches", 2, filter_matches, deterministic=True)
        problems = find_corruption(RawTx(conn))
    if problems:
        raise LedgerCorrupt(
            f"ledger {path} is corrupt and was not backed up: {problems[0]}",
            hint="keep your existing backups; stop all workers and restore from one of them",
        )


def _forget_location(temp_path: Path) -> None:
    """Keep the backup a copy even if it is written over the original file, whose identity it then has."""
    with translate_errors(temp_path), closing(sqlite3.connect(temp_path, isolation_level=None)) as conn:
        flush_commits(conn)
        RawTx(conn).run(sql("location_set"), (None, None))


def _fsync_directory(folder: Path) -> None:
    handle = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(handle)
    finally:
        os.close(handle)
