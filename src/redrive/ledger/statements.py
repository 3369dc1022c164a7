"""The ledger's fixed statements, by name. Parameters and columns mean the same in every dialect.

Each file in ``sql/`` is about one topic, and each query in it stands under its name, written for PostgreSQL::

    -- name: worker_stopped
    UPDATE {schema}.worker SET stopped_at = $2::bigint, seen_at = $2::bigint WHERE worker = $1::integer

SQLite runs the same text without the schema and the casts, and with its own names for a few words. Where that is not
enough, each dialect has a text of its own, under ``-- name: x (postgres)`` and ``-- name: x (sqlite)``.
"""

from __future__ import annotations

import re
from functools import cache
from importlib.resources import files
from importlib.resources.abc import Traversable
from typing import Final

from redrive.ledger.tx import Dialect, Tx

_HEADING: Final = re.compile(r"^-- name: (\w+)(?: \((postgres|sqlite)\))?\n", re.MULTILINE)
_COMMENT: Final = re.compile(r"--[^\n]*")
_CAST: Final = re.compile(r"::\w+(?:\[\])?")
_LOCK: Final = re.compile(r"FOR UPDATE(?: OF \w+)?(?: SKIP LOCKED)?")
_NUMBERED: Final = re.compile(r"\$(\d+)")


class Named(str):
    """The name of a statement. A :class:`~redrive.ledger.tx.Tx` looks up its own dialect's text."""

    __slots__ = ()


@cache
def sql(name: str) -> Named:
    """The statement called ``name``, whichever dialect it will run in."""
    return Named(name)


@cache
def texts(dialect: Dialect) -> dict[str, str]:
    """Every statement of the ledger in one dialect, by name."""
    return read(files("redrive.ledger") / "sql", dialect)


def read(folder: Traversable, dialect: Dialect) -> dict[str, str]:
    """The statements in a folder's ``.sql`` files. Raises :class:`ValueError` for a name that stands twice."""
    found: dict[str, str] = {}
    for file in folder.iterdir():
        if not file.name.endswith(".sql"):
            continue
        parts = _HEADING.split(file.read_text(encoding="utf-8"))
        for name, only, text in zip(parts[1::3], parts[2::3], parts[3::3], strict=True):
            if only not in (None, dialect):
                continue
            if name in found:
                raise ValueError(f"{file.name}: the statement {name} stands twice")
            found[name] = text if only or dialect == "postgres" else _for_sqlite(text)
    return found


def bare(text: str) -> str:
    """A text without its comments and empty lines."""
    return "\n".join(line for line in _COMMENT.sub("", text).splitlines() if line.strip())


def _for_sqlite(text: str) -> str:
    """SQLite compares text byte by byte anyway, and whoever writes has the whole file locked."""
    text = text.replace("{schema}.", "").replace(' COLLATE "C"', "")
    text = text.replace("greatest(", "max(").replace("least(", "min(")
    return _NUMBERED.sub(r"?\1", _LOCK.sub("", _CAST.sub("", text)))


def ledger_now(tx: Tx, estimate: int) -> int:
    """Microseconds UTC, by the clock of a PostgreSQL server. A SQLite file only stores when it was last written: there
    it is the ledger's own ``estimate``, but never earlier than that.
    """
    stored: int = tx.rows(sql("clock_read"))[0][0]
    return max(estimate, stored) if tx.dialect == "sqlite" else stored


def steady(tx: Tx, *, sort: bool = True) -> None:
    """Have the rest of this transaction walk indexes; without ``sort``, in their order. SQLite is told in each
    statement.
    """
    if tx.dialect == "postgres":
        tx.rows(sql("steady_plans"), ("on" if sort else "off",))
