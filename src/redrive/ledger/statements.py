"""Named SQL statements. Parameters and result columns have the same meaning in both dialects.

Each file in ``sql/`` covers one topic. Statements are written for PostgreSQL, below a name header::

    -- name: worker_stopped
    UPDATE {schema}.worker SET stopped_at = $2::bigint, seen_at = $2::bigint WHERE worker = $1::integer

For SQLite, they are translated by the rules in ``_SQLITE_RULES``. If that is not enough, write one version per dialect,
under ``-- name: x (postgres)`` and ``-- name: x (sqlite)``.

A name in braces includes a fragment from ``templates/``. To decide by a row's reason, compare its code, such as
``{transition_code}``.
"""

import re
from collections.abc import Iterator, Mapping
from functools import cache
from importlib.resources import files
from importlib.resources.abc import Traversable
from typing import Final

from redrive.ledger.tx import Dialect, Tx

ALL_ROWS: Final = 2**62
"""The value of a statement's limit parameter for a caller that needs every row."""
# Each pattern starts with literal text, even before a check for the start of a line. That makes the search much faster.
_HEADING: Final = re.compile(r"-- name: (?<=^-- name: )(\w+)(?: \((postgres|sqlite)\))?\n", re.MULTILINE)
_COMMENT: Final = re.compile(r"--[^\n]*")
_FRAGMENT: Final = re.compile(r"\{(?!schema)(\w+)\}")
_SQLITE_RULES: Final = (
    (r"\{schema\}\.clock_us\(\)", "(SELECT now FROM ledger_time)"),
    (r"\{schema\}\.", ""),
    (r"::\w+(?:\[\])?", ""),
    (r' COLLATE "C"', ""),  # SQLite compares bytes
    (r"greatest\(", "max("),
    (r"least\(", "min("),
    (r"string_agg\(", "group_concat("),
    (r"json_agg\(", "json_group_array("),
    (r"chr\(", "char("),
    # Arrays are JSON. Name the column of their elements "value".
    (r"unnest\((\$\d+)\) AS (\w+) \(value\)", r"json_each(\1) AS \2"),
    (r"jsonb?_array_elements(?:_text)?\(([\w$.]+)\) AS (\w+) \(value\)", r"json_each(\1) AS \2"),
    (r"(?:unnest|json_array_elements_text)\((\$\d+)\)", r"value FROM json_each(\1)"),  # as the selected column
    (r"json_each_text\(", "json_each("),
    (r"= ANY \((\$\d+)\)", r"IN (SELECT value FROM json_each(\1))"),
    (r"= ANY \(ARRAY\(", "IN (SELECT * FROM ("),
    # A lateral subquery with OFFSET 0 or a lock makes PostgreSQL look up each row. In SQLite, the join order does that.
    (
        r"(?s)LATERAL \(\s*SELECT [\w\s.,*]+? FROM (\w+ (\w+)(?: /\*[^*]+\*/)?)\s+WHERE (.+?)"
        r"\s+(?:OFFSET 0|FOR UPDATE(?: SKIP LOCKED)?)\s*\) (?:AS )?\2\b(?: ON true)?",
        r"\1 ON \3",
    ),
    (r" OFFSET 0\b", ""),
    (r"FOR (?:UPDATE|SHARE|KEY SHARE)(?: OF \w+(?:, \w+)?)?(?: SKIP LOCKED)?", ""),  # there is only one writer
    (r"/\* (INDEXED BY \w+|NOT INDEXED) \*/", r"\1"),
    (r"\$(\d+)", r"?\1"),
)
"""The patterns and replacements that translate a statement to SQLite, in order."""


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


@cache
def load_fragments(dialect: Dialect) -> dict[str, str]:
    """Return the fragments that statements can include, keyed by name. A fragment can include an earlier one."""
    fragments: dict[str, str] = {}
    for file_name in ("reason_codes.sql", "fragments.sql"):
        for name, text in _read_file(files("redrive.ledger") / "sql" / "templates" / file_name, dialect, fragments):
            fragments[name] = strip_comments(text)
    return fragments


def read(folder: Traversable, dialect: Dialect) -> dict[str, str]:
    """Load the statements in a folder's ``.sql`` files. Raises :class:`ValueError` for a duplicate name."""
    statements: dict[str, str] = {}
    for file in folder.iterdir():
        if not file.name.endswith(".sql"):
            continue
        for name, text in _read_file(file, dialect, load_fragments(dialect)):
            if name in statements:
                raise ValueError(f"{file.name}: the statement {name} is defined twice")
            statements[name] = text
    return statements


def _read_file(file: Traversable, dialect: Dialect, fragments: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield the name and SQL of each of a file's definitions that applies to a dialect."""
    parts = _HEADING.split(file.read_text(encoding="utf-8"))
    for name, only_dialect, source in zip(parts[1::3], parts[2::3], parts[3::3], strict=True):
        if only_dialect in (None, dialect):
            text = source if only_dialect or dialect == "postgres" else _for_sqlite(source)
            yield name, _FRAGMENT.sub(lambda reference: fragments.get(reference[1], reference[0]), text)


def strip_comments(text: str) -> str:
    """Strip comments and blank lines from SQL."""
    return "\n".join(line for line in _COMMENT.sub("", text).splitlines() if line.strip())


def _for_sqlite(text: str) -> str:
    for pattern, replacement in _sqlite_rules():
        text = pattern.sub(replacement, text)
    return text


@cache
def _sqlite_rules() -> list[tuple[re.Pattern[str], str]]:
    return [(re.compile(pattern), replacement) for pattern, replacement in _SQLITE_RULES]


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
