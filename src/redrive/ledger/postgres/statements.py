"""Named SQL statements for PostgreSQL, in each driver's parameter style.

The SQL files use numbered parameters (``$1``). ``{schema}`` is the only text substitution.
"""

import json
import re
from collections.abc import Iterable
from functools import cache
from typing import Final, NamedTuple

from redrive.ledger.statements import load_statements, strip_comments

_encode_json: Final = json.JSONEncoder(separators=(",", ":")).encode
_digits: Final = int.__repr__
_SHORT_ARRAY: Final = 16
"""Length from which the JSON encoder repays its setup."""
_NUMBERED: Final = re.compile(r"\$(\d+)")


class StatementText(NamedTuple):
    """One statement, ready for each kind of driver."""

    dollar: str
    """SQL with ``$1`` placeholders, for drivers that bind on the server."""
    percent: str
    """SQL with ``%s`` placeholders, for drivers with PEP 249's ``format`` style."""
    order: tuple[int, ...]
    """The parameter index for each ``%s``."""


@cache
def get_statement(name: str, schema: str) -> StatementText:
    """Return the statement called ``name``, without comments."""
    return render_sql(load_statements("postgres")[name], schema)


def render_sql(source: str, schema: str) -> StatementText:
    """Render SQL with numbered parameters in both parameter styles."""
    dollar = strip_comments(source).replace("{schema}", schema)
    order = tuple(int(number) - 1 for number in _NUMBERED.findall(dollar))
    return StatementText(dollar, _NUMBERED.sub("%s", dollar.replace("%", "%%")), order)


def array_literal(values: Iterable[int]) -> str:
    """Format integers as an array literal, which works with every driver and is faster than their adapters."""
    numbers = list(values)
    if len(numbers) < _SHORT_ARRAY:
        return "{" + ",".join(map(_digits, numbers)) + "}"
    return "{" + _encode_json(numbers)[1:-1] + "}"
