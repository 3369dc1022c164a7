"""Query plans for SQLAlchemy statements."""

from __future__ import annotations

from typing import Any

import sqlalchemy as sa
from sqlalchemy import Connection
from sqlalchemy.ext.compiler import compiles


class _Explained(sa.Executable, sa.ClauseElement):
    """A statement wrapped in EXPLAIN."""

    inherit_cache = False

    def __init__(self, statement: Any) -> None:
        self.statement = statement


@compiles(_Explained)
def _explained(element: _Explained, compiler: Any, **options: Any) -> str:
    words = "EXPLAIN QUERY PLAN" if compiler.dialect.name == "sqlite" else "EXPLAIN"
    return f"{words} {compiler.process(element.statement, **options)}"


def explain(db: Connection, statement: sa.Executable, parameters: dict[str, Any]) -> list[str]:
    """Return the lines of a statement's query plan without running it."""
    return [str(row[-1]) for row in db.execute(_Explained(statement), parameters).all()]
