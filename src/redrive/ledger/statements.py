"""Named SQL statements. Parameters and result columns have the same meaning in both dialects.

Each file in ``sql/`` covers one topic. Statements are written for PostgreSQL, below a name header::

    -- name: worker_stopped
    UPDATE {schema}.worker SET stopped_at = $2::bigint, seen_at = $2::bigint WHERE worker = $1::integer

For SQLite, the schema prefix and casts are removed and a few functions are renamed. If that is not enough, write one
version per dialect, under ``-- name: x (postgres)`` and ``-- name: x (sqlite)``.

To decide by a row's reason, compare its code, such as ``{transition_code}``. See ``templates/reason_codes.sql``.
"""

import re
from functools import cache
from importlib.resources import files
from importlib.resources.abc import Traversable
from typing import Final

from redrive.ledger.tx import Dialect, Tx

# Checking for the start of a line after the literal text, instead of before it, makes the search much faster.
ALL_ROWS: Final = 2**62
"""The value of a statement's limit parameter for a caller that needs every row."""
_HEADING: Final = re.compile(r"-- name: (?<=^-- name: )(\w+)(?: \((postgres|sqlite)\))?\n", re.MULTILINE)
_COMMENT: Final = re.compile(r"--[^\n]*")
_CAST: Final = re.compile(r"::\w+(?:\[\])?")
_LOCK: Final = re.compile(r"FOR UPDATE(?: OF \w+)?(?: SKIP LOCKED)?")
_UNNEST: Final = re.compile(r"unnest\((\$\d+)\) AS (\w+) \(value\)")
_NUMBERED: Final = re.compile(r"\$(\d+)")


class StatementName(str):
    """The name of a statement. A :class:`~redrive.ledger.tx.Tx` looks up its own dialect's text."""

    __slots__ = ()


@cache
def sql(name: str) -> StatementName:
    """Return a dialect-independent reference to the statement ``name``."""
    return StatementName(name)


@cache
def load_statements(dialect: Dialect) -> dict[str, str]:
    """Return the SQL of all ledger statements for a dialect, keyed by name."""
    return read(files("redrive.ledger") / "sql", dialect)


def reason_expressions() -> dict[str, str]:
    """Return the expressions that read reason codes, by their placeholder."""
    return _expressions("reason_codes.sql")


@cache
def _expressions(file_name: str) -> dict[str, str]:
    file = files("redrive.ledger") / "sql" / "templates" / file_name
    parts = _HEADING.split(file.read_text(encoding="utf-8"))
    return {f"{{{name}}}": strip_comments(text) for name, text in zip(parts[1::3], parts[3::3], strict=True)}


def read(folder: Traversable, dialect: Dialect) -> dict[str, str]:
    """Load the statements in a folder's ``.sql`` files. Raises :class:`ValueError` for a duplicate name."""
    statements: dict[str, str] = {}
    expressions = reason_expressions() | _expressions("expected_causes.sql") | _expressions("attempts.sql")
    for file in folder.iterdir():
        if not file.name.endswith(".sql"):
            continue
        source = file.read_text(encoding="utf-8")
        for placeholder, expression in expressions.items():
            source = source.replace(placeholder, expression)
        parts = _HEADING.split(source)
        for name, only_dialect, text in zip(parts[1::3], parts[2::3], parts[3::3], strict=True):
            if only_dialect not in (None, dialect):
                continue
            if name in statements:
                raise ValueError(f"{file.name}: the statement {name} is defined twice")
            statements[name] = text if only_dialect or dialect == "postgres" else _for_sqlite(text)
    return statements


def strip_comments(text: str) -> str:
    """Strip comments and blank lines from SQL."""
    return "\n".join(line for line in _COMMENT.sub("", text).splitlines() if line.strip())


def _for_sqlite(text: str) -> str:
    """Translate a statement to SQLite, which needs no collation (it compares bytes) or row locks (one writer)."""
    text = text.replace("{schema}.", "").replace(' COLLATE "C"', "")
    text = text.replace("greatest(", "max(").replace("least(", "min(").replace("string_agg(", "group_concat(")
    text = _UNNEST.sub(r"json_each(\1) AS \2", _CAST.sub("", text)).replace("= ANY (ARRAY(", "IN (SELECT * FROM (")
    return _NUMBERED.sub(r"?\1", _LOCK.sub("", text))


def ledger_now(tx: Tx, estimate: int) -> int:
    """Return ledger time in microseconds UTC.

    PostgreSQL uses the server clock. SQLite uses the later of ``estimate`` and the stored time of the last write.
    """
    stored: int = tx.rows(sql("clock_read"))[0][0]
    return max(estimate, stored) if tx.dialect == "sqlite" else stored


def prefer_index_scans(tx: Tx, *, sort: bool = True) -> None:
    """Make PostgreSQL prefer index scans for the rest of the transaction, in index order if ``sort`` is false.

    This does nothing on SQLite, where each statement names its index.
    """
    if tx.dialect == "postgres":
        tx.rows(sql("steady_plans"), ("on" if sort else "off",))
