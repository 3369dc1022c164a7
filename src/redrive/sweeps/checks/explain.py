"""Query plans for SQLAlchemy statements."""

from typing import Any

import sqlalchemy as sa
from sqlalchemy import Connection
from sqlalchemy.ext.compiler import compiles


class _Explained(sa.Executable, sa.ClauseElement):
    """A statement wrapped in EXPLAIN."""

    inherit_cache = False

    def __init__(self, statement: Any, *, as_json: bool = False) -> None:
        self.statement = statement
        self.as_json = as_json


@compiles(_Explained)
def _explained(element: _Explained, compiler: Any, **options: Any) -> str:
    prefix = "EXPLAIN QUERY PLAN" if compiler.dialect.name == "sqlite" else "EXPLAIN"
    if element.as_json:
        prefix += " (FORMAT JSON)"
    text = compiler.process(element.statement, **options)
    compiler.isupdate = compiler.isdelete = False  # the result is a plan, whatever the statement
    return f"{prefix} {text}"


def explain(db: Connection, statement: sa.Executable, parameters: dict[str, Any]) -> list[str]:
    """Return the lines of a statement's query plan without running it."""
    return [str(row[-1]) for row in db.execute(_Explained(statement), parameters).all()]


def plan_nodes(db: Connection, statement: sa.Executable, parameters: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the nodes of a statement's PostgreSQL plan, without those of separately planned subqueries."""
    nodes = [db.execute(_Explained(statement, as_json=True), parameters).scalar_one()[0]["Plan"]]
    for node in nodes:
        nodes += [child for child in node.get("Plans", ()) if "Subplan Name" not in child]
    return nodes
