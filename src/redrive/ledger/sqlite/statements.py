"""Named SQL statements for SQLite.

The SQL files use numbered parameters (``?1``), which can be reused and documented. Python's sqlite3 accepts a
sequence only for anonymous parameters, so the numbers are stripped here and :func:`order_params` reorders the values.
"""

import re
from collections.abc import Sequence
from functools import cache
from typing import Any, Final

from redrive.ledger.statements import StatementName, load_statements, strip_comments

_NUMBERED: Final = re.compile(r"\?(\d+)")
_PLAIN_INSERT: Final = re.compile(r"\s*INSERT INTO \w+ \([\w\s,]+\)\s+VALUES (\([?\d\s,]+\))\s*")


class Statement(str):
    """SQL with anonymous parameters. ``order`` maps placeholders to value indexes, or is None if they already match."""

    order: tuple[int, ...] | None


@cache
def sql(name: str) -> Statement:
    """Return the statement called ``name``, without comments."""
    return parse_numbered_sql(load_statements("sqlite")[name])


def parse_numbered_sql(text: str) -> Statement:
    """Replace numbered placeholders such as ``?2`` with ``?``, recording in ``order`` which value each one takes."""
    text = strip_comments(text)
    order = tuple(int(number) - 1 for number in _NUMBERED.findall(text))
    statement = Statement(_NUMBERED.sub("?", text))
    statement.order = None if order == tuple(range(len(order))) else order
    return statement


def order_params(statement: str, params: Sequence[Any]) -> Sequence[Any]:
    """Reorder ``params`` to match the statement's placeholders."""
    order = getattr(statement, "order", None)
    return params if order is None else [params[index] for index in order]


def get_statement(statement: str) -> str:
    """Resolve a named statement to its SQL. Return literal SQL unchanged."""
    return sql(statement) if type(statement) is StatementName else statement


def multi_row_insert(statement: str, row_count: int) -> str | None:
    """Return a statement that inserts ``row_count`` rows at once, or None unless ``statement`` is a plain INSERT."""
    match = _PLAIN_INSERT.fullmatch(statement) if isinstance(statement, Statement) else None
    return statement + f", {match[1]}" * (row_count - 1) if match else None
