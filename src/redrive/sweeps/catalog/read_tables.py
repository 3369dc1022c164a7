"""Find the tables that a policy's SQL reads, from the database's own plan for it."""

import json
import re
from collections import Counter
from collections.abc import Iterator
from typing import Any, Final

from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.database.columns import quote_table
from redrive.sweeps.database.tables import compose, statement, temporary_setting
from redrive.sweeps.policies.policy import last_name

_VERBATIM: Final = {"no_parameters": True}


def tables_read_by(catalog: SchemaCatalog, table: str, sql: str) -> set[str]:
    """Return the tables that a valid expression on a row of ``table`` reads, also through views and functions.

    ``table`` is among them only if the expression reads it again. A partition is reported as its whole table.
    """
    query = compose("expression_query", expression=sql, table=quote_table(catalog.qualified_names.get(table, table)))
    names = _postgres_tables(catalog, query) if catalog.is_postgres else _sqlite_tables(catalog, table, query)
    return {catalog.whole_table(name) for name in names if catalog.has_table(name)}


def _sqlite_tables(catalog: SchemaCatalog, table: str, query: str) -> set[str]:
    """Return the tables on which a query opens cursors, besides the one for its outer scan."""
    db = catalog.db
    tables = {page: catalog.canonical_name(name) for page, name in db.execute(statement("root_pages", "sqlite"))}
    version = db.exec_driver_sql("PRAGMA schema_version").scalar()  # a cached EXPLAIN would outlive a migration
    program = db.exec_driver_sql(f"EXPLAIN {query} NOT INDEXED -- {version}", execution_options=_VERBATIM)
    cursors = Counter(tables.get(step.p2, "") for step in program if step.opcode in ("OpenRead", "ReopenIdx"))
    return set(cursors - Counter([table]))


def _postgres_tables(catalog: SchemaCatalog, query: str) -> set[str]:
    db = catalog.db
    with temporary_setting(db, "enable_partition_pruning", "off"):
        plans = db.exec_driver_sql(f"EXPLAIN (VERBOSE, FORMAT JSON) {query}", execution_options=_VERBATIM).scalar_one()
    tables = set(_subquery_relations(plans[0]["Plan"]))
    functions = re.findall(r'(\w+)[\\"]*\s*\(', f"{query} {json.dumps(plans, ensure_ascii=False)}".lower())
    words = _words_in_definitions(catalog, {*functions, *map(last_name, tables)})
    # A plan does not show what a function or a materialized view reads, so every table that it names counts.
    return tables | {
        name
        for name in catalog.qualified_names
        if last_name(name) in words and words.issuperset(name.lower().split("."))
    }


def _subquery_relations(node: dict[str, Any], in_subquery: bool = False) -> Iterator[str]:
    in_subquery |= "Subplan Name" in node
    if in_subquery and "Relation Name" in node:
        yield f"{node['Schema']}.{node['Relation Name']}"
    for child in node.get("Plans", ()):
        yield from _subquery_relations(child, in_subquery)


def _words_in_definitions(catalog: SchemaCatalog, names: set[str]) -> set[str]:
    """Return the words in the source of the named functions and views, and of those that they name in turn."""
    words = set[str]()
    while names:
        sources = catalog.db.scalars(statement("definitions"), {"names": sorted(names)})
        # The first line of a function is its signature, whose argument types can be tables.
        bodies = (re.sub(r"\ACREATE .*", "", source) for source in sources)
        names = set(re.findall(r"\w+", " ".join(bodies).lower())) - words
        words |= names
    return words
