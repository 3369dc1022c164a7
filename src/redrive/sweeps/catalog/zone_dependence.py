"""Find out which of a policy's SQL can depend on the time zone, and refuse SQL that cannot be read in another zone."""

import re
from typing import Final

from sqlalchemy import Connection

from redrive.errors import ConfigError
from redrive.sweeps.catalog.graph import Graph
from redrive.sweeps.database.columns import quote_table
from redrive.sweeps.database.tables import statement
from redrive.sweeps.database.zones import TIME_CAST, UTC_ONLY, reads_clock

_NAME: Final = re.compile(r"""(?:"([^"]+)"|([\w$]++))(?!"?\s+(?:is\s+(?:not\s+)?null\b|at\s+time\s+zone\s+'))""", re.I)
"""A name, unless it is only tested for NULL or given a zone."""
_QUALIFIER: Final = re.compile(r'(?:"[^"]+"|[\w$]+)\.(?=[\w"])')
_RELATIVE_TIME: Final = re.compile(r"(?:[<>]=?|\b(?:date|timestamp))\s*'(?:now|today|tomorrow|yesterday)'", re.I)
"""A literal that PostgreSQL converts to a time while it parses the statement."""


def zone_independent_sql(db: Connection, graph: Graph) -> frozenset[str]:
    """Return the SQL that needs no other session zone. Raises :class:`ConfigError` if any SQL would ignore one."""
    independent, dependent = set[str](), set[str]()
    for table, sql, declared in graph.user_sql():
        if graph.zones(*declared) == UTC_ONLY:
            continue
        if graph.is_postgres:
            (dependent if _depends_on_zone(db, table, sql) else independent).add(sql)
        else:
            _check_sqlite_views(db, table, sql)
    return frozenset(independent - dependent)


def _names(sql: str) -> set[str]:
    return {quoted or bare.lower() for quoted, bare in _NAME.findall(sql)}


def _depends_on_zone(db: Connection, table: str, sql: str) -> bool:
    names = _names(sql)
    parameters = {"table": quote_table(table), "names": list(names), "has_subquery": bool(names & {"select", "table"})}
    parameters |= {"sql": sql, "whole_rows": list(_names(_QUALIFIER.sub("", sql)))}
    usage = db.execute(statement("zone_dependencies"), parameters).one()
    # PostgreSQL prunes partitions when a statement starts, still in UTC. A function's statements start later.
    if usage.reads_partition_key and (usage.calls_function or reads_clock(usage.views, is_postgres=True)):
        message = f"({sql}) on {table} could miss rows of a table that is partitioned by a time without a zone"
        hint = 'move the whole subquery into a function that returns one value, or set timezone = "UTC" if it applies'
        raise ConfigError(message, param="where", hint=hint)
    if usage.reads_local_time and _RELATIVE_TIME.search(sql):
        message = f"({sql}) on {table} has a literal such as 'today', which is always read in UTC"
        raise ConfigError(message, param="where", hint="use now() or current_date instead")
    parses_time = usage.reads_text and TIME_CAST.search(f"{sql} {usage.views}")
    view_reads_whole_row = ".*" in usage.views  # PostgreSQL expands every other asterisk
    return bool(usage.may_read_local_time or view_reads_whole_row or usage.calls_function or parses_time)


def _check_sqlite_views(db: Connection, table: str, sql: str) -> None:
    """Refuse a view that reads the current time in UTC, which no SQLite setting can change."""
    views = {view.name: view.sql for view in db.execute(statement("view_definitions", "sqlite"))}
    texts = [sql] if "select" in _names(sql) else []
    for text in texts:
        for name in _names(text.lower()) & set(views):
            texts.append(views.pop(name))
            if reads_clock(texts[-1], is_postgres=False):
                message = f"({sql}) on {table} uses the view {name}, which reads the current time only in UTC"
                hint = """replace the view's name with its query, or set timezone = "UTC" if your times are in UTC"""
                raise ConfigError(message, param="where", hint=hint)
