"""SQLite connections and error translation."""

import os
import re
import sqlite3
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final
from urllib.parse import quote, unquote

from redrive.domain.event_filter import filter_matches
from redrive.domain.ports import RowRejected
from redrive.errors import (
    CREATE_LEDGER_HINT,
    ConfigError,
    Conflict,
    LedgerBusy,
    LedgerCorrupt,
    LedgerError,
    LedgerFull,
    LedgerReadOnly,
    LedgerVersion,
    NotALedger,
    NotFound,
)
from redrive.ledger.sqlite.inherited import check_inherited
from redrive.ledger.sqlite.statements import sql
from redrive.process.unix import require_unix

APPLICATION_ID: Final = 0x72647276  # "rdrv", in the file's header
_MIGRATION_COLUMNS: Final = frozenset({"version", "name", "digest", "breaking", "applied_at"})
"""The columns of the table of applied migrations."""
_CONTROL: Final = re.compile("[\x00-\x1f\x7f]")
MINIMUM_SQLITE: Final = (3, 38, 0)
_SAFE_JSON_FUNCTIONS: Final = (3, 42)
"""First version whose JSON functions work in an untrusted schema. Django checks every JSONField with one."""
BUSY_TIMEOUT_S: Final = 10.0
CACHE_KIB: Final = 65536


def path_of(url: str) -> Path:
    """Return the file path in ``sqlite:///relative.db`` or ``sqlite:////absolute.db``.

    Raise :class:`ConfigError` for any other URL, including ``:memory:``, which is not durable.
    """
    prefix = "sqlite:///"
    if not url.startswith(prefix) or len(url) == len(prefix):
        raise ConfigError(
            "unsupported ledger URL",
            param="ledger",
            hint="use sqlite:///file.db (relative), sqlite:////full/path/file.db, or postgresql://user@host/database",
        )
    text = unquote(url[len(prefix) :])
    if _CONTROL.search(text):
        raise ConfigError(
            "the ledger URL contains a control character", param="ledger", hint="check for a trailing newline"
        )
    if text.startswith(":memory:") or "?" in text:
        raise ConfigError(
            "a SQLite ledger URL must name a file; :memory: and query parameters are not supported",
            param="ledger",
            hint="use sqlite:///file.db; in tests, use redrive.testing.Sandbox or a file in a temporary directory",
        )
    return Path(text)


@contextmanager
def translate_errors(path: Path) -> Iterator[None]:
    """Re-raise SQLite errors as redrive errors."""
    try:
        yield
    except sqlite3.Error as exc:
        raise translate(exc, path) from exc


def translate(exc: sqlite3.Error, path: Path) -> LedgerError | NotFound | Conflict:
    """Map a SQLite error to the corresponding redrive error."""
    code = getattr(exc, "sqlite_errorcode", 0) & 0xFF
    where = f"ledger {path}"
    if code in (sqlite3.SQLITE_BUSY, sqlite3.SQLITE_LOCKED):
        extended = getattr(exc, "sqlite_errorcode", 0)
        if extended == sqlite3.SQLITE_BUSY_SNAPSHOT:
            return LedgerBusy(
                f"{where}: this transaction cannot write because another connection wrote after its first read",
                hint="begin the transaction with BEGIN IMMEDIATE, or enqueue before reading",
            )
        return LedgerBusy(
            f"{where} is locked by another write transaction",
            hint="it is safe to retry; look for a long-running write transaction on this file, "
            "and if it is your own, pass its connection as connection= or make the call outside it",
        )
    if code == sqlite3.SQLITE_FULL:
        return LedgerFull(f"{where}: no space left", hint="free some disk space; no partial data was written")
    if code == sqlite3.SQLITE_READONLY:
        return LedgerReadOnly(f"{where} cannot be written", hint="check the permissions of the file and its directory")
    if code == sqlite3.SQLITE_CANTOPEN:
        if _is_missing(path):
            return NotFound(f"{where} does not exist", param="ledger", hint=CREATE_LEDGER_HINT)
        return LedgerReadOnly(f"{where} cannot be opened", hint="check the permissions of the file and its directory")
    if code == sqlite3.SQLITE_NOTADB:
        return NotALedger(f"{path} is not a SQLite database", hint="nothing was changed; choose another file")
    if code == sqlite3.SQLITE_CORRUPT:
        return LedgerCorrupt(f"{where} is corrupt", hint="stop all workers and restore from a backup")
    if code == sqlite3.SQLITE_CONSTRAINT and "copied to PostgreSQL" in str(exc):  # see transfer.sql
        return LedgerReadOnly(
            f"{where} is read-only because it was copied to PostgreSQL",
            hint="use the PostgreSQL URL; if redrive ledger copy did not finish, run it again; "
            "to abandon the copy, run: redrive ledger reopen --reason TEXT",
        )
    if code == sqlite3.SQLITE_CONSTRAINT:
        return RowRejected(f"{where} rejected a change that violates an integrity constraint: {exc}")
    if code == sqlite3.SQLITE_IOERR:
        return LedgerError(f"{where}: the disk reported an error ({exc.sqlite_errorname})")
    return LedgerError(f"{where}: {exc}")


def _is_missing(path: Path) -> bool:
    try:
        path.stat()  # Path.exists() hides permission errors in newer Python versions
    except OSError as error:
        return isinstance(error, FileNotFoundError | NotADirectoryError)
    return False


class FileIdentity:
    """The file that a path named when the ledger was opened. Open connections keep using it after it is replaced."""

    def __init__(self, path: Path) -> None:
        self._path = str(path.absolute())
        self._inode = self._current_inode()

    def check(self) -> None:
        """Raise :class:`LedgerVersion`, which stops a worker, if the path now names another file."""
        if self._current_inode() not in (self._inode, None):
            raise LedgerVersion(
                f"ledger {self._path} was replaced by another file while this process was using it",
                param="ledger",
                hint="restart this process; stop every process before you restore a backup",
            )

    def _current_inode(self) -> int | None:
        try:
            return os.stat(self._path).st_ino  # noqa: PTH116 - Path.stat is slower
        except OSError:
            return None


def connect_ledger(path: Path) -> sqlite3.Connection:
    """Connect to an existing ledger and check that its file locks are valid, which matters after a fork."""
    conn = connect(path)
    try:
        with translate_errors(path):
            use_wal(conn)  # a copy made with VACUUM INTO or .dump has lost this mode
            conn.create_function("filter_matches", 2, filter_matches, deterministic=True)
            conn.execute(sql("environment")).fetchone()
        check_inherited(path)
    except BaseException:
        conn.close()
        raise
    for suffix in ("-wal", "-shm"):
        match_file_permissions(path, path.with_name(path.name + suffix))
    return conn


def match_file_permissions(path: Path, beside: Path) -> None:
    """Copy the ledger's group and mode to the file ``beside``, so that the same users can access both.

    A new file gets its creator's primary group, which other users of the ledger may not belong to. Only the owner or
    root can change that. Root also copies the ledger's owner.
    """
    with suppress(OSError):
        source, target = path.stat(), beside.stat()
        if os.geteuid() not in (0, target.st_uid):
            return
        owner = source.st_uid if os.geteuid() == 0 else target.st_uid
        if (target.st_uid, target.st_gid) != (owner, source.st_gid):
            os.chown(beside, owner, source.st_gid)
        if target.st_mode & 0o666 != source.st_mode & 0o666:
            beside.chmod(source.st_mode & 0o666)


def connect(path: Path, *, create: bool = False, read_only: bool = False) -> sqlite3.Connection:
    """Open a connection in autocommit mode. Callers begin transactions explicitly.

    WAL with ``synchronous=FULL`` makes every commit durable. Memory mapping is off. Automatic checkpoints are off too,
    because the writer checkpoints under the write lock (see ``checkpoint.py``).
    """
    require_unix("direct access to a ledger")
    if sqlite3.sqlite_version_info < MINIMUM_SQLITE:
        raise LedgerError(f"SQLite {sqlite3.sqlite_version} is too old", hint="redrive needs SQLite 3.38 or newer")
    mode = "ro" if read_only else "rwc" if create else "rw"
    uri = f"file:{quote(str(path))}?mode={mode}"
    with translate_errors(path):
        conn = sqlite3.connect(
            uri,
            uri=True,
            isolation_level=None,
            timeout=BUSY_TIMEOUT_S,
            check_same_thread=False,
            cached_statements=256,
        )
        try:
            flush_commits(conn)
            conn.execute(f"PRAGMA cache_size = -{CACHE_KIB}")
            conn.execute("PRAGMA temp_store = MEMORY")
            conn.execute("PRAGMA mmap_size = 0")
            conn.execute("PRAGMA wal_autocheckpoint = 0")
            if sqlite3.sqlite_version_info >= _SAFE_JSON_FUNCTIONS:
                conn.execute("PRAGMA trusted_schema = OFF")
            # Otherwise INSERT OR REPLACE would bypass the triggers that forbid DELETE.
            conn.execute("PRAGMA recursive_triggers = ON")
        except BaseException:
            conn.close()
            raise
    return conn


def flush_commits(conn: sqlite3.Connection) -> None:
    """Make a connection's commits and checkpoints survive a power cut."""
    conn.execute("PRAGMA synchronous = FULL")
    conn.execute("PRAGMA fullfsync = ON")  # on macOS, plain fsync leaves the data in the drive's cache


def use_wal(conn: sqlite3.Connection) -> None:
    """Switch the file to WAL mode, retrying until the busy timeout.

    SQLite does not apply the timeout here itself, because it would have to release its read lock first.
    """
    give_up_at = time.monotonic() + BUSY_TIMEOUT_S
    while True:
        try:
            conn.execute("PRAGMA journal_mode = WAL")
            return
        except sqlite3.OperationalError as exc:
            if exc.sqlite_errorcode & 0xFF != sqlite3.SQLITE_BUSY or time.monotonic() > give_up_at:
                raise
        time.sleep(0.005)


def read_schema_version(conn: sqlite3.Connection, path: Path) -> int:
    """Return the ledger's schema version, or 0 if the file contains no ledger."""
    with translate_errors(path):
        # Use one snapshot: another process may create the ledger between these reads.
        owns_transaction = not conn.in_transaction
        if owns_transaction:
            conn.execute("BEGIN")
        try:
            columns = {name for (name,) in conn.execute(sql("migration_columns"))}
            version = conn.execute(sql("migration_version")).fetchone()[0] if columns >= _MIGRATION_COLUMNS else 0
        finally:
            if owns_transaction and conn.in_transaction:
                conn.execute("ROLLBACK")
    return int(version)


def wal_defect() -> str | None:
    """Return a warning if this SQLite version has the WAL reset bug, otherwise None.

    SQLite 3.7.0 to 3.51.2 (except the backports 3.44.6 and 3.50.7) can lose a transaction committed during another
    connection's checkpoint: https://www.sqlite.org/wal.html#the_wal_reset_bug
    """
    version = sqlite3.sqlite_version_info
    is_fixed = version >= (3, 51, 3) or (version[:2] == (3, 44) and version[2] >= 6)
    is_fixed = is_fixed or (version[:2] == (3, 50) and version[2] >= 7)
    if is_fixed:
        return None
    return (
        f"SQLite {sqlite3.sqlite_version} can lose transactions committed during another connection's checkpoint "
        "(fixed in 3.51.3). redrive's own checkpoints are safe. If your application also connects to this file, "
        "run PRAGMA wal_autocheckpoint = 0 on each of its connections"
    )
