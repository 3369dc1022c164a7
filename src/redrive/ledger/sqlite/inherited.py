"""Connections of the application's own that came along in a fork, and what SQLite wrongly believes because of them.

SQLite counts locks for the whole process, and a child inherits the count without the locks. A connection that redrive
opens there would do without them, too: the last process to close the file, as it believes, removes the write-ahead log
that the child still writes to.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import struct
from pathlib import Path
from typing import Final

from redrive.errors import InvalidInput, LedgerError
from redrive.process import fork

_FILE: Final = (510, 0x40000002)
_MEMORY: Final = (1, 128)
"""Length and start of what each connection in WAL mode keeps a shared lock on, in the file and in its shared memory:
https://www.sqlite.org/src/file/src/os.h and https://www.sqlite.org/walformat.html."""
_WRITER: Final = 120
"""The byte of the shared memory that whoever writes has locked."""
_FLOCK: Final = "hhqqi4x"
"""``struct flock`` on 64-bit Linux: type, whence, start, length, owner."""
_HANDLES: Final = "/dev/fd"
NOBODY: Final = 0
INSTEAD: Final = (
    "close such connections before the fork (with SQLAlchemy: engine.dispose()), or start the process as a new "
    "program: subprocess, or multiprocessing's spawn or forkserver"
)


def hold_inherited_locks(path: Path) -> None:
    """Take the locks that SQLite believes this process to have, if a connection to the file came along in a fork.

    They are the two that every connection in WAL mode keeps. If none came along, this changes nothing.
    """
    for file, (length, start) in ((path, _FILE), (_memory_of(path), _MEMORY)):
        for handle in _open_on(file):
            with contextlib.suppress(OSError):  # somebody is about to remove the file
                fcntl.lockf(handle, fcntl.LOCK_SH | fcntl.LOCK_NB, length, start)


def check_inherited(path: Path) -> None:
    """Raise :class:`LedgerError` if a connection that came along in a fork keeps this process from using the ledger.

    Call it when a connection has read. SQLite gives it the shared memory of the others in the process, and that is not
    everybody else's any more if the parent has closed the file meanwhile.
    """
    hold_inherited_locks(path)
    if Path(_HANDLES).is_dir() and not _open_on(_memory_of(path)):
        raise LedgerError(f"ledger {path}: this process was forked while a connection to it was open", hint=INSTEAD)


def check_begun_here(path: Path) -> None:
    """Raise :class:`InvalidInput` if a caller's transaction was begun before the fork: it is the parent's.

    Call it when a connection of this process has the write lock, as SQLite believes.
    """
    if fork.forked() and _writer(path) not in (os.getpid(), None):
        raise InvalidInput(
            "the connection's transaction was begun before this process was forked, and is its parent's",
            param="connection",
            hint="open a connection in each process (with SQLAlchemy: engine.dispose(close=False) after the fork)",
        )


def check_lock(path: Path) -> None:
    """Raise :class:`LedgerError` if only SQLite believes that somebody writes, because of what came along in a fork.

    Call it when the write lock has been waited for in vain.
    """
    if fork.forked() and _writer(path) == NOBODY:
        raise LedgerError(
            f"ledger {path}: this process was forked while a transaction was open on it, which can never end here",
            hint=INSTEAD,
        )


def _writer(path: Path) -> int | None:
    """The process that has the write lock, or :data:`NOBODY`. None where the system does not tell: only Linux does."""
    if not hasattr(fcntl, "F_OFD_GETLK") or struct.calcsize("P") != 8:
        return None
    for handle in _open_on(_memory_of(path)):
        asked = struct.pack(_FLOCK, fcntl.F_WRLCK, os.SEEK_SET, _WRITER, 1, 0)
        kind, _, _, _, owner = struct.unpack(_FLOCK, fcntl.fcntl(handle, fcntl.F_OFD_GETLK, asked))
        return NOBODY if kind == fcntl.F_UNLCK else int(owner)
    return None


def _memory_of(path: Path) -> Path:
    return path.with_name(path.name + "-shm")


def _open_on(file: Path) -> list[int]:
    """This process's handles on a file."""
    try:
        wanted = file.stat()
        names = [entry.name for entry in Path(_HANDLES).iterdir()]
    except OSError:
        return []
    found = []
    for handle in map(int, names):
        with contextlib.suppress(OSError):  # the listing's own
            if os.path.samestat(os.fstat(handle), wanted):
                found.append(handle)
    return found
