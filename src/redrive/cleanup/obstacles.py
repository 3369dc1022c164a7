"""Find the schema properties that would make the database reject a sweep's deletions or updates."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

import sqlalchemy as sa
from sqlalchemy import ColumnElement, Connection, and_

from redrive.cleanup.columns import TEXT, condition, is_typed, quote_table, split_name
from redrive.cleanup.explain import explain
from redrive.cleanup.graph import Graph, TableLink
from redrive.cleanup.hold_check import FAR_FUTURE, PLACEHOLDER_TENANT, Problem
from redrive.cleanup.references import SchemaCatalog
from redrive.cleanup.rows import Rows
from redrive.cleanup.scope import Scope
from redrive.cleanup.tables import dialect_of, statement
from redrive.cleanup.target import is_lock_conflict
from redrive.cleanup.times import is_flag

SAMPLE_SIZE: Final = 1000
"""The number of rows on which a CHECK constraint is evaluated."""


class _Update(NamedTuple):
    """A change that a sweep makes to rows that stay."""

    table: str
    values: Mapping[str, ColumnElement[Any] | None]
    """The new value of each column. None is NULL."""
    rows: ColumnElement[bool]
    """The condition for rows that may be changed."""
    cause: str
    fix: str


def find_obstacles(catalog: SchemaCatalog, rows: Rows) -> list[Problem]:
    """Report the publications, rules, triggers and constraints that obstruct a sweep, in any table that it changes."""
    graph, policy = rows.graph, rows.policy
    changes = [(graph.root.table, "DELETE" if policy.deletes else "UPDATE")]
    changes += [(node.table, "DELETE") for node in graph.nodes[1:]]
    changes += [(link.table, "UPDATE") for link in graph.nullified]
    problems = [problem for change in dict.fromkeys(changes) for problem in _interception_problems(catalog, *change)]
    updates = [*_swept_table_update(graph), *(_reset_update(catalog, link) for link in graph.nullified)]
    problems += [problem for update in updates for problem in _constraint_problems(catalog, graph, update)]
    problems += _unique_key_problems(catalog, graph)
    if not any(is_fatal for is_fatal, _, _ in problems):
        problems += _rejected_statements(catalog.db, rows)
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


def _swept_table_update(graph: Graph) -> Iterator[_Update]:
    """Yield the update of the swept table, if the policy anonymises or soft-deletes."""
    policy, table = graph.policy, graph.table(graph.root.table)

    def constant(name: str, value: object) -> ColumnElement[Any]:
        column = table.c[name]
        return sa.cast(sa.literal(str(value), TEXT), column.type) if is_typed(column) else sa.literal(value)

    if policy.anonymise:
        values = {name: None if value is None else constant(name, value) for name, value in policy.anonymise}
        fix = f'choose other values, as in anonymise = {{ {next(iter(values))} = "deleted" }}'
        yield _Update(graph.root.table, values, condition(policy.where), "anonymise", fix)
    elif (name := policy.soft_delete) and is_flag(name, graph.types[graph.root.table][name]):
        fix = "change the constraint, or exclude the rows with where"
        yield _Update(graph.root.table, {name: constant(name, 1)}, condition(policy.where), "soft_delete", fix)


def _reset_update(catalog: SchemaCatalog, link: TableLink) -> _Update:
    """Describe the update that an ON DELETE SET NULL or SET DEFAULT key makes."""
    db, (schema, table) = catalog.db, split_name(link.table)
    actions = {key.action for key in catalog.to(link.parent) if (key.table, key.columns) == (link.table, link.columns)}
    action = "SET DEFAULT" if "SET DEFAULT" in actions else "SET NULL"
    defaults = {column["name"]: column["default"] for column in sa.inspect(db).get_columns(table, schema)}
    values: dict[str, ColumnElement[Any] | None] = {
        name: sa.literal_column(f"({defaults[name]})") if action == "SET DEFAULT" and defaults[name] else None
        for name in _reset_columns(catalog, link)
    }
    has_reference = and_(*(sa.column(name).is_not(None) for name in link.columns))
    fix = f"change the constraint, or add {link.table} to the children of {link.parent} to delete its rows"
    return _Update(link.table, values, has_reference, f"ON DELETE {action} from {link.parent}", fix)


def _reset_columns(catalog: SchemaCatalog, link: TableLink) -> list[str]:
    """Return the columns that a foreign key resets. Since PostgreSQL 15, it may list a subset of its columns."""
    parameters = {"name": quote_table(link.table), "columns": list(link.columns)}
    definitions = catalog.db.scalars(statement("foreign_key_definitions"), parameters) if catalog.is_postgres else ()
    subset = re.search(r"ON DELETE SET \w+ \((.*?)\)", "\n".join(definitions))
    return subset[1].replace('"', "").split(", ") if subset else list(link.columns)


def _constraint_problems(catalog: SchemaCatalog, graph: Graph, update: _Update) -> Iterator[Problem]:
    """Report the NOT NULL and CHECK constraints that an update violates."""
    for name in sorted(catalog.not_null_columns(update.table) & set(update.values)):
        if update.values[name] is None:
            yield True, f"{update.table}.{name} cannot be NULL, but {update.cause} clears it", update.fix
    schema, table = split_name(update.table)
    for check in sa.inspect(catalog.db).get_check_constraints(table, schema):
        mentioned_names = set(re.findall(r"\w+", check["sqltext"].lower()))
        columns = [name for name in catalog.columns(update.table) if name.lower() in mentioned_names]
        if set(columns).isdisjoint(update.values):
            continue
        sampled, violating = _count_violations(catalog.db, graph, update, columns, check["sqltext"])
        if violating:
            rows = "" if violating == sampled else "some rows of "
            message = f"{update.cause} violates CHECK ({check['sqltext']}) on {rows}{update.table}"
            yield violating == sampled, message, update.fix


def _count_violations(db: Connection, graph: Graph, update: _Update, columns: list[str], check: str) -> tuple[int, int]:
    """Apply an update to a copy of some rows. Return their number, and how many of them then violate ``check``."""
    table = graph.table(update.table)
    values = {name: update.values.get(name, table.c[name]) for name in columns}
    for name, value in values.items():
        if value is None:
            values[name] = sa.cast(sa.null(), table.c[name].type) if is_typed(table.c[name]) else sa.null()
    updated_rows = sa.select(*(value.label(name) for name, value in values.items() if value is not None))
    if not set(columns) <= set(update.values):  # otherwise the result is the same for every row, even a future one
        updated_rows = updated_rows.where(update.rows).limit(SAMPLE_SIZE)
    counts = sa.select(sa.func.count(), sa.func.count().filter(sa.not_(condition(check))))
    try:
        with db.begin_nested():
            sampled, violating = db.execute(counts.select_from(updated_rows.subquery(table.name))).one()
    except sa.exc.DBAPIError as exc:
        if is_lock_conflict(exc):
            raise
        return 0, 0  # the role need not be able to read a table that only a foreign key changes
    return sampled, violating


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


def _rejected_statements(db: Connection, rows: Rows) -> Iterator[Problem]:
    """Run EXPLAIN on a batch's statements with placeholder values, and report the first that the database rejects.

    Yields ``(whether it prevents sweeps, message, hint)``.
    """
    if rows.policy.function is not None:
        return
    scope = Scope(PLACEHOLDER_TENANT, FAR_FUTURE)
    if rows.graph.single_statement:
        removal = rows.remove_next(scope, limit=1, inner=b"", outer=b"")
    else:
        removal = rows.remove(scope, keys=[])
    queries = [(deletion, rows.parameters(scope, [])) for deletion in rows.child_deletions]
    tables = [node.table for node in (*rows.graph.deletion_order, rows.graph.root)]
    for table, query in zip(tables, [*queries, removal], strict=True):
        try:
            with db.begin_nested():
                explain(db, *query)
        except sa.exc.DBAPIError as exc:
            if is_lock_conflict(exc):
                raise
            reason = str(exc.orig).partition("\n")[0]
            hint = f"check the rules, triggers, foreign keys and column types of {table}"
            yield True, f"the database rejects changes to {table}: {reason}", hint
            return
