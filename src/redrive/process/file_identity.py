"""Properties of a file that a rename, a new mount and a restart keep, and that a copy does not have."""

import os
import struct
import sys
from collections.abc import Callable
from functools import cache
from typing import Final, NamedTuple
lazy import ctypes

# From Linux's statx(2). Its structure has the same layout on every architecture.
_AT_FDCWD: Final = -100
_STATX_BTIME: Final = 0x800
_STATX: Final = struct.Struct("=I76xqI164x")
"""The mask of the fields that were filled in, and the seconds and nanoseconds of the birth time."""


class InodeIdentity(NamedTuple):
    """A file's inode number and creation time. It has no device number or path, which change in a new container."""

    inode: str
    birth: str | None
    """Distinguishes a file from a deleted one whose inode number it reuses. None if the file system has no record."""


def identify_file(path: str) -> InodeIdentity:
    """Return the identity of the file at ``path``, without opening it. Raise ``OSError`` if it does not exist."""
    status = os.stat(path)  # noqa: PTH116
    birth = getattr(status, "st_birthtime", None)  # macOS and the BSDs
    return InodeIdentity(str(status.st_ino), _read_linux_birth(path) if birth is None else f"{birth:.6f}")


def _read_linux_birth(path: str) -> str | None:
    statx, buffer = _find_statx(), ctypes.create_string_buffer(_STATX.size)
    if statx is None or statx(_AT_FDCWD, os.fsencode(path), 0, _STATX_BTIME, buffer):
        return None
    mask, seconds, nanoseconds = _STATX.unpack(buffer.raw)
    return f"{seconds}.{nanoseconds:09}" if mask & _STATX_BTIME else None


@cache
def _find_statx() -> Callable[..., int] | None:
    """Return the C library's function, because the portable builds of Python have no ``os.statx``."""
    return getattr(ctypes.CDLL(None), "statx", None) if sys.platform == "linux" else None
