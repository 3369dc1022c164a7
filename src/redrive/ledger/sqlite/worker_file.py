"""A record of the file in which a worker last started. It distinguishes a ledger from its copies, at any path.

The record is a maintenance job, whose name contains the file system's ID and the file's inode number.
"""

import os
from pathlib import Path
from typing import Final

from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

_PREFIX: Final = "worker in file "


def record_worker_file(tx: Tx, now: int, path: Path) -> None:
    """Record that a worker has started in the ledger file ``path``."""
    if job := _job_name(path):
        tx.run(sql("maintenance_forget_matching"), (f"{_PREFIX}%",))
        tx.run(sql("maintenance_set"), (job, now))


def is_worker_file(tx: Tx, path: Path) -> bool:
    """Return whether the latest worker started in this very file. The ledger may have any schema version."""
    has_table = ("table", "maintenance") in tx.rows(sql("schema_names"))
    return has_table and bool(tx.rows(sql("maintenance_ran"), (_job_name(path),)))


def _job_name(path: Path) -> str | None:
    try:
        return f"{_PREFIX}{os.statvfs(path).f_fsid}:{path.stat().st_ino}"
    except OSError:  # the file was moved while it was open
        return None
