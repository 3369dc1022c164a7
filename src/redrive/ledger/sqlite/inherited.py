"""Protection against application SQLite connections inherited through a fork.

SQLite tracks file locks per process. A child inherits that bookkeeping but not the locks, so even a new connection in
the child does not acquire them. Another process could then conclude that it is the last user of the file and delete
the write-ahead log while the child is still writing to it.
"""

import contextlib
import os
import struct
import sys
from pathlib import Path
from typing import Final

from redrive.errors import InvalidInput, LedgerError
from redrive.process import fork
from redrive.process.unix import IS_UNIX

if IS_UNIX:
    import fcntl

_FILE_LOCK_RANGE: Final = (510, 0x40000002)
_SHM_LOCK_RANGE: Final = (1, 128)
"""Length and offset of the shared locks that each WAL connection holds on the database and ``-shm`` files.

See https://www.sqlite.org/src/file/src/os.h and https://www.sqlite.org/walformat.html.
"""
_WRITE_LOCK_OFFSET: Final = 120
"""Offset of the write lock in the ``-shm`` file."""
_FLOCK_FORMAT: Final = "hhqqi4x"
"""``struct flock`` on 64-bit Linux: type, whence, start, length, owner."""
_FD_DIRECTORY: Final = "/dev/fd"
NOBODY: Final = 0
FORK_HINT: Final = (
    "close your SQLite connections before forking (with SQLAlchemy: engine.dispose()), or start the process with "
    "subprocess or multiprocessing's spawn or forkserver method"
)


def hold_inherited_locks(path: Path) -> None:
    """Acquire the two shared WAL locks that SQLite assumes an inherited connection holds.

    This has no effect if no connection was inherited.
    """
    for file, (length, start) in ((path, _FILE_LOCK_RANGE), (_shm_path(path), _SHM_LOCK_RANGE)):
        for handle in _descriptors(file):
            with contextlib.suppress(OSError):  # another process is about to delete the file
                fcntl.lockf(handle, fcntl.LOCK_SH | fcntl.LOCK_NB, length, start)


def is_open(path: Path) -> bool:
    """Return whether this process has a connection to the database, which a forked child would inherit."""
    return bool(_descriptors(path))


def check_inherited(path: Path) -> None:
    """Raise :class:`LedgerError` if an inherited connection makes the ledger unsafe to use.

    Call this after a connection's first read. SQLite reuses the process's existing shared memory mapping, which is
    stale if the parent has closed the database since the fork.
    """
    hold_inherited_locks(path)
    if Path(_FD_DIRECTORY).is_dir() and not _descriptors(_shm_path(path)):
        raise LedgerError(f"ledger {path}: this process was forked while a connection to it was open", hint=FORK_HINT)


def check_begun_here(path: Path) -> None:
    """Raise :class:`InvalidInput` if the application's transaction began in the parent process.

    Call this while SQLite considers this process to hold the write lock.
    """
    if fork.is_forked_child() and _write_lock_owner(path) not in (os.getpid(), None):
        raise InvalidInput(
            "the connection's transaction began before this process was forked and belongs to the parent process",
            param="connection",
            hint="open a connection in each process (with SQLAlchemy: engine.dispose(close=False) after the fork)",
        )


def check_lock(path: Path) -> None:
    """Raise :class:`LedgerError` if a write lock timeout was caused by a transaction inherited through a fork."""
    if fork.is_forked_child() and _write_lock_owner(path) == NOBODY:
        raise LedgerError(
            f"ledger {path} is permanently locked in this process, which was forked while a transaction was open",
            hint=FORK_HINT,
        )


def _write_lock_owner(path: Path) -> int | None:
    """Return the PID holding the write lock, :data:`NOBODY` if it is free, or None if unknown (as outside Linux)."""
    # macOS also defines the constant, but for another structure.
    if sys.platform != "linux" or not hasattr(fcntl, "F_OFD_GETLK") or struct.calcsize("P") != 8:
        return None
    for handle in _descriptors(_shm_path(path)):
        lock_query = struct.pack(_FLOCK_FORMAT, fcntl.F_WRLCK, os.SEEK_SET, _WRITE_LOCK_OFFSET, 1, 0)
        kind, _, _, _, owner = struct.unpack(_FLOCK_FORMAT, fcntl.fcntl(handle, fcntl.F_OFD_GETLK, lock_query))
        return NOBODY if kind == fcntl.F_UNLCK else int(owner)
    return None


def _shm_path(path: Path) -> Path:
    return path.with_name(path.name + "-shm")


def _descriptors(file: Path) -> list[int]:
    """Return this process's open file descriptors for ``file``."""
    try:
        file_stat = file.stat()
        names = [entry.name for entry in Path(_FD_DIRECTORY).iterdir()]
    except OSError:
        return []
    descriptors = []
    for handle in map(int, names):
        with contextlib.suppress(OSError):  # the descriptor used for the listing is already closed
            if os.path.samestat(os.fstat(handle), file_stat):
                descriptors.append(handle)
    return descriptors
