"""Find the obstacles to a sweep that the catalog shows. A rehearsal finds others by trying."""

import re
from collections.abc import Iterator

import sqlalchemy as sa

from redrive.sweeps.catalog.graph import Graph, TableLink
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.checks.hold_check import Problem
from redrive.sweeps.database.columns import quote_table, split_name
from redrive.sweeps.database.tables import dialect_of, statement
from redrive.sweeps.selection.rows import Rows


def find_obstacles(catalog: SchemaCatalog, rows: Rows) -> list[Problem]:
    """Report the publications, rules, triggers and constraints that obstruct a sweep, in any table that it changes."""
    graph, policy = rows.graph, rows.policy
    changes = [(graph.root.table, "DELETE" if policy.deletes else "UPDATE")]
    changes += [(node.table, "DELETE") for node in graph.nodes[1:]]
    changes += [(link.table, "UPDATE") for link in graph.nullified]
    problems = [problem for change in dict.fromkeys(changes) for problem in _interception_problems(catalog, *change)]
    problems += _not_null_problems(catalog, graph)
    problems += _unique_key_problems(catalog, graph)
    return list(dict.fromkeys(problems))


def _interception_problems(catalog: SchemaCatalog, table: str, event: str) -> Iterator[Problem]:
    """Report the publications, rules and triggers that prevent a DELETE or UPDATE."""
    db, verb = catalog.db, event.lower()
    parameters = {"name": quote_table(table) if catalog.is_postgres else table, "event": event}
    for trigger in db.scalars(statement("rejecting_triggers", dialect_of(db)), parameters).all():
        yield False, f"trigger {trigger} can refuse to {verb} rows of {table}", "exclude those rows with where"
    if not catalog.is_postgres:
        return
    for rule, is_unconditional in db.execute(statement("replacing_rules"), parameters).all():
        hint = "drop or disable the rule, or use a policy that does not change this table"
        yield (
            is_unconditional,
            f"rule {rule} replaces {event} on {'' if is_unconditional else 'some rows of '}{table}",
            hint,
        )
    for partition in catalog.parts(table):
        publication_query = statement("publication_without_identity"), parameters | {"name": quote_table(partition)}
        if not catalog.is_partitioned(partition) and (publication := db.scalar(*publication_query)):
            message = (
                f"cannot {verb} rows of {partition}: it is in publication {publication} but has no replica identity"
            )
            yield (
                True,
                message,
                f"add a primary key, or run: ALTER TABLE {quote_table(partition)} REPLICA IDENTITY FULL",
            )


def _not_null_problems(catalog: SchemaCatalog, graph: Graph) -> Iterator[Problem]:
    """Report NOT NULL columns that ``anonymise`` or an ON DELETE action would clear."""
    for name, value in graph.policy.anonymise:
        if value is None and name in catalog.not_null_columns(graph.root.table):
            hint = f'choose another value, as in anonymise = {{ {name} = "deleted" }}'
            yield True, f"{graph.root.table}.{name} cannot be NULL, but anonymise clears it", hint
    for link in (link for link in graph.nullified if not link.cleared):
        actions = {
            key.action for key in catalog.to(link.parent) if (key.table, key.columns) == (link.table, link.columns)
        }
        action = "SET DEFAULT" if "SET DEFAULT" in actions else "SET NULL"
        schema, table = split_name(link.table)
        defaults = {column["name"]: column["default"] for column in sa.inspect(catalog.db).get_columns(table, schema)}
        for name in sorted(catalog.not_null_columns(link.table).intersection(_reset_columns(catalog, link))):
            if action == "SET NULL" or not defaults[name]:
                hint = f"change the constraint, or add {link.table} to the children of {link.parent}"
                yield (
                    True,
                    f"{link.table}.{name} cannot be NULL, but ON DELETE {action} from {link.parent} clears it",
                    hint,
                )


def _reset_columns(catalog: SchemaCatalog, link: TableLink) -> list[str]:
    """Return the columns that a foreign key resets. Since PostgreSQL 15, it may list a subset of its columns."""
    parameters = {"name": quote_table(link.table), "columns": list(link.columns)}
    definitions = catalog.db.scalars(statement("foreign_key_definitions"), parameters) if catalog.is_postgres else ()
    subset = re.search(r"ON DELETE SET \w+ \((.*?)\)", "\n".join(definitions))
    return subset[1].replace('"', "").split(", ") if subset else list(link.columns)


def _unique_key_problems(catalog: SchemaCatalog, graph: Graph) -> Iterator[Problem]:
    """Report unique keys that would be violated by writing the same replacement value to many anonymised rows.

    Yields ``(whether it prevents sweeps, message, hint)``. It does if the key has only replaced and tenant columns.
    """
    table, values = graph.root.table, dict(graph.policy.anonymise)
    for key in catalog.unique_keys(table) if values else ():
        replaced_columns = [name for name in key if name in values]
        stays_distinct = set(graph.key) <= set(key) - set(replaced_columns)
        if replaced_columns and not stays_distinct and all(values[name] is not None for name in replaced_columns):
            message = f"anonymise writes the same value to {table}.{', '.join(key)}, which is unique"
            hint = "set the column to NULL instead, or exclude the replacement value with a partial unique index"
            yield set(key) <= {*replaced_columns, graph.policy.tenant}, message, hint
