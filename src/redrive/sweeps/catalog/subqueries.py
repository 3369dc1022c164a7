"""Find out whether the SQL with which a policy selects rows can read other rows, and whether it can lock first."""

import re
from typing import Final

from sqlalchemy import Connection

from redrive.sweeps.catalog.graph import Graph
from redrive.sweeps.database.columns import quote_table
from redrive.sweeps.database.tables import statement

_TOKEN: Final = re.compile(r"""'[^']*'|"((?:[^"]|"")+)"|([^\W\d][\w$]*)""")
"""A string, a quoted name or a bare name."""
_OTHER_QUOTING: Final = re.compile(r"--|/\*|[\\$]")
"""Syntax after which a quotation mark may not begin or end a string."""


def has_subqueries(db: Connection, graph: Graph) -> bool:
    """Return whether a condition or ``age`` of the swept table, or a child's ``where``, may read other rows.

    A view needs a subquery, but an application's function, operator or cast may hide one. Always false on SQLite,
    where no other transaction writes during a batch.
    """
    if not graph.is_postgres:
        return False
    texts = [(table, sql) for table, sql, _ in graph.user_sql() if table == graph.root.table]
    links = (child.path[-1] for node in graph.nodes for child in (*node.children, *node.set_null))
    texts += [(link.table, link.where) for link in links if link.where]
    return any(_may_read_rows(db, table, sql) for table, sql in dict.fromkeys(texts))


def lacks_lock_privileges(db: Connection, graph: Graph) -> bool:
    """Return whether a policy has subqueries, but its role may not lock every row that a batch changes."""
    if not graph.has_subqueries:
        return False
    needs = [(graph.root.table, name) for name in graph.key]
    for link in (node.path[-1] for node in graph.awaited_nodes):
        needs += [*((link.table, name) for name in link.columns), *((link.parent, name) for name in link.referred)]
    tables = [graph.qualified_names.get(table, table) for table, _ in needs]
    return not db.scalar(statement("can_lock_rows"), {"tables": tables, "columns": [name for _, name in needs]})


def _may_read_rows(db: Connection, table: str, sql: str) -> bool:
    tokens = _TOKEN.findall(sql)
    if _OTHER_QUOTING.search(sql):
        tokens += [(word, word) for word in re.findall(r"[^\W\d]\w*|[\w$]+", sql)]
    if {bare.lower() for _, bare in tokens} & {"select", "table"}:
        return True
    names = {name for quoted, bare in tokens for name in (quoted.replace('""', '"'), bare.lower()) if name}
    parameters = {"table": quote_table(table), "names": list(names), "sql": sql, "has_subquery": False}
    return bool(db.execute(statement("zone_dependencies"), {**parameters, "whole_rows": []}).one().calls_function)
