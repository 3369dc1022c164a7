"""The record of where a ledger lives. A copy inherits the record, and so finds that it is somewhere else.

``location`` is the OIDs of the database and of the ``ledger`` table, or the inode number of the SQLite file. Another
server or a later file can reuse those numbers, so ``location_birth`` adds the server's system identifier or the file's
creation time. It is compared only if both the stored and the current value are known.
"""

from collections.abc import Iterable

from redrive.ledger.base import Ledger
from redrive.ledger.migrate import SchemaMigration, check_running, copy_error
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx
from redrive.process.file_identity import InodeIdentity, identify_file


def adds_location(pending: Iterable[SchemaMigration]) -> bool:
    """Return whether a ledger with these pending migrations has yet to record its location."""
    return any(migration.name == "ledger_location" for migration in pending)


def record_location(tx: Tx) -> None:
    """Make this database the ledger's original."""
    tx.run(sql("location_set"), () if tx.dialect == "postgres" else _identify_sqlite_file(tx))


def is_copy(tx: Tx) -> bool:
    """Return whether the ledger was restored or copied from the location that it has recorded."""
    try:
        current = () if tx.dialect == "postgres" else _identify_sqlite_file(tx)
    except FileNotFoundError:  # the open file or its directory was renamed
        return False
    return bool(tx.rows(sql("location_differs"), current)[0][0])


def check_location(tx: Tx, where: str) -> None:
    """Raise :class:`LedgerCopied` if the ledger is a copy."""
    if is_copy(tx):
        raise copy_error(where)


def require_original(ledger: Ledger) -> None:
    """Raise :class:`LedgerCopied` if the ledger is a copy. Call this before sending, deleting or consuming."""
    ledger.peek_sync(lambda tx: check_location(tx, ledger.where))


def check_still_usable(ledger: Ledger) -> None:
    """Raise if a worker or relay must stop, because its ledger was replaced or had a breaking migration."""

    def check(tx: Tx) -> None:
        check_running(tx, ledger.where, ledger.environment)
        check_location(tx, ledger.where)

    ledger.peek_sync(check)


def _identify_sqlite_file(tx: Tx) -> InodeIdentity:
    _, _, path = tx.rows(sql("location_files"))[0]
    return identify_file(path)
