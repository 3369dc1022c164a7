"""Write-ahead log (WAL) checkpoints.

SQLite before 3.51.3 can lose a transaction that another connection commits during a checkpoint
(https://www.sqlite.org/wal.html#the_wal_reset_bug), so redrive holds the write lock while checkpointing. Newer versions
need the lock too: the WAL resets only after a complete checkpoint, which continuous writers would prevent.
"""

import contextlib
import os
import sqlite3
from pathlib import Path
from typing import Final

from redrive.ledger.sqlite.connect import connect_ledger

_HEADER_BYTES: Final = 32
_FRAME_HEADER_BYTES: Final = 24


def has_wal_reached(path: Path, size: int) -> bool:
    """Return whether at least ``size`` bytes were written to the WAL since its last reset.

    The file never shrinks, so its length is no guide. A frame is current if its salt matches the WAL header:
    https://www.sqlite.org/fileformat2.html#the_write_ahead_log
    """
    try:
        wal_file = path.with_name(path.name + "-wal").open("rb", buffering=0)
    except FileNotFoundError:
        return False
    with wal_file:
        header = wal_file.read(_HEADER_BYTES)
        frame_size = _FRAME_HEADER_BYTES + int.from_bytes(header[8:12], "big")
        frame_header = os.pread(wal_file.fileno(), _FRAME_HEADER_BYTES, _HEADER_BYTES + size // frame_size * frame_size)
    return len(frame_header) == _FRAME_HEADER_BYTES and frame_header[8:16] == header[16:24]


def checkpoint(path: Path, writing: sqlite3.Connection) -> None:
    """Checkpoint the WAL while ``writing`` holds the write lock.

    This needs a second connection, because SQLite cannot checkpoint inside a transaction.
    """
    assert writing.in_transaction
    with contextlib.closing(connect_ledger(path)) as conn:
        conn.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchall()
