"""What in a live schema is in the way of a policy, looked at before anything is deleted."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

import sqlalchemy as sa
from sqlalchemy import Connection, and_
from sqlalchemy.sql.elements import quoted_name
from sqlalchemy.types import NullType

from redrive.cleanup.columns import moment, quoted, split_name, table_of, types_of
from redrive.cleanup.graph import Graph
from redrive.cleanup.hold_check import Problem, try_hold
from redrive.cleanup.policy import UNITS, RetentionPolicy
from redrive.cleanup.references import Catalog
from redrive.cleanup.rows import Rows
from redrive.cleanup.tables import check_installed, hold_version, statement
from redrive.domain.units import DAY
from redrive.errors import ConfigError
from redrive.ledger.records import Record

SAMPLE: Final = 1000
"""How many of the newest rows are read to see how ages are written."""


@dataclass(frozen=True, slots=True)
class Finding(Record):
    """One thing about a policy's tables."""

    policy: str
    stops: bool
    """Whether no sweep begins before it is put right."""
    what: str
    hint: str | None = None


def look(db: Connection, policy: RetentionPolicy) -> Iterator[Finding]:
    """What is wrong, and what is good to know."""
    try:
        check_installed(db)
        rows = Rows.of(db, policy)
        for guard in rows.graph.guards:
            hold_version(db, guard, "")
    except ConfigError as exc:
        yield Finding(policy.name, True, exc.message, exc.hint)
        return
    for stops, what, hint in (
        *_indexes(db, rows.graph),
        *_references(rows.graph),
        *_columns(db, policy),
        *_ages(db, policy),
        *_releases(db, policy),
        *hidden_health(db, policy),
        *_impatience(db, policy),
        *try_hold(db, rows, policy),
    ):
        yield Finding(policy.name, stops, what, hint)


def _indexes(db: Connection, graph: Graph) -> Iterator[Problem]:
    """Report a key that does not identify one row, and missing indexes."""
    catalog, swept = Catalog(db), graph.policy.table
    if graph.is_postgres and (heir := db.scalar(statement("heirs"), {"name": quoted(swept)})):
        yield True, f"rows of {heir}, which inherits from {swept}, would go too", "name a table without heirs"
    if not graph.unique:
        hint = "set key to the columns of a unique index; on a partitioned table, it includes the partition columns"
        yield True, f"{swept}.{', '.join(graph.key)} is not unique", hint
    for table, columns, count in graph.indexes():
        needed = columns[:count]
        # A composite reference can be looked up by any of its columns.
        choices = [needed] if table == graph.root.table else [(name,) for name in columns]
        if not any(catalog.has_index(table, one) for one in choices):
            yield True, f"{table} has no index that begins with {', '.join(needed)}", _make_index(db, table, columns)


def _references(graph: Graph) -> Iterator[Problem]:
    """Describe the effects of foreign keys."""
    for node in graph.nodes:
        if not node.declared:
            yield False, f"rows of {node.table} are deleted with {node.path[-1].parent} by ON DELETE CASCADE", None
        for one in node.references:
            hint = "to delete the referring rows too, declare them in children"
            if one.is_hold:
                hint = "use ON DELETE SET NULL, so that a released hold no longer keeps its row"
            name = f"{one.link.table}.{', '.join(one.link.columns)}"
            yield False, f"a row of {node.table} stays while {name} refers to it", None if one.unless else hint
    for link in graph.nullified:
        yield False, f"{link.table}.{', '.join(link.columns)} is reset when its row of {link.parent} is deleted", None


def _columns(db: Connection, policy: RetentionPolicy) -> Iterator[Problem]:
    age = types_of(db, policy.table)[policy.age]
    if db.dialect.name == "postgresql" and isinstance(age, sa.DateTime) and not age.timezone:
        yield False, f"{policy.table}.{policy.age} has no time zone: it is read as UTC", None
    schema, table = split_name(policy.table)
    for column in sa.inspect(db).get_columns(table, schema):
        if column["name"] in (policy.tenant, policy.age) and column["nullable"]:
            yield False, f"rows without {policy.table}.{column['name']} never go", None
        if column["name"] in [name for name, value in policy.anonymise if value is None] and not column["nullable"]:
            yield True, f"{policy.table}.{column['name']} cannot be empty", 'as in anonymise = { name = "deleted" }'


def _releases(db: Connection, policy: RetentionPolicy) -> Iterator[Problem]:
    """Cases that do not say whether they are over as the policy reads it."""
    holds = policy.holds
    if holds is None or holds.released is None:
        return
    name, kind = f"{holds.table}.{holds.released}", types_of(db, holds.table)[holds.released]
    if db.dialect.name == "postgresql":
        if isinstance(kind, sa.DateTime) and not kind.timezone:
            yield False, f"{name} has no time zone: it is read as UTC", None
        return
    released = table_of(holds.table, {holds.released: NullType()}).c[holds.released]
    if db.scalar(sa.select(sa.exists().where(sa.func.typeof(released) == "text", moment(released).is_(None)))):
        yield False, f"some cases hold for ever: their {name} cannot be read", "times are ISO 8601"


def _ages(db: Connection, policy: RetentionPolicy) -> Iterator[Problem]:
    """Ages that are not what the policy takes them for: their rows would never go, or all of them at once."""
    schema, table = split_name(policy.table)
    rows = sa.table(quoted_name(table, True), sa.column(policy.key_columns[-1]), sa.column(policy.age), schema=schema)
    key, age = rows.c[policy.key_columns[-1]], rows.c[policy.age]
    has_time = age > 0 if policy.unit else age.is_not(None)
    newest = sa.select(age.label("age")).where(has_time).order_by(key.desc()).limit(SAMPLE).subquery()
    name, unit = f"{policy.table}.{policy.age}", policy.unit
    if db.dialect.name == "sqlite":  # whose columns take anything
        kind = sa.func.typeof(newest.c.age)
        fits = kind.in_(("integer", "real")) if unit else and_(kind == "text", moment(newest.c.age).is_not(None))
        count, read = db.execute(sa.select(sa.func.count(), sa.func.count().filter(fits))).one()
        if read < count:
            hint = (
                "the policy has a unit, which is for numbers" if unit else 'times are ISO 8601; numbers need unit = "s"'
            )
            yield not read, f"{'some' if read else 'all'} rows never go: their {name} cannot be read", hint
            return
    if unit:
        last = db.scalar(sa.select(sa.func.max(newest.c.age)))
        if last is not None and not 365 * DAY < last * UNITS[unit] < 200 * 365 * DAY:
            when = "before 1971" if last * UNITS[unit] <= 365 * DAY else "after 2160"
            yield (
                True,
                f"the newest {name} is from {when}, if it counts {unit}",
                f"is it another of {', '.join(UNITS)}?",
            )


def hidden_health(db: Connection, policy: RetentionPolicy) -> Iterator[Problem]:
    """Health that the role may not see: PostgreSQL then shows no standbys and no vacuums, and raises no error."""
    watched = policy.health.replica_lag_us or policy.health.vacuum
    may_see = sa.select(sa.func.pg_has_role("pg_read_all_stats", "USAGE"), sa.func.current_user())
    if watched and db.dialect.name == "postgresql":
        sees, role = db.execute(may_see).one()
        if not sees:
            hint = f"GRANT pg_read_all_stats TO {role}"
            yield True, "health cannot be looked at: standbys and vacuums are hidden from this role", hint


def _impatience(db: Connection, policy: RetentionPolicy) -> Iterator[Problem]:
    """A wait for locks that is too long. Once PostgreSQL looks for deadlocks, it may end the other transaction."""
    if db.dialect.name == "postgresql":
        longest = db.execute(statement("deadlock_timeout")).scalar_one()
        if policy.lock_timeout >= longest:
            what = f"lock_timeout is not below the server's deadlock_timeout, {longest} ms"
            yield (
                True,
                f"{what}: your transactions might fail in place of a batch",
                f'lock_timeout = "{longest // 2}ms"',
            )


def _make_index(db: Connection, table: str, columns: Iterable[str]) -> str:
    quote = db.dialect.identifier_preparer.quote
    name = quote("_".join((split_name(table)[1], *columns))[:63])
    on = f"{'.'.join(map(quote, table.split('.')))} ({', '.join(map(quote, columns))})"
    return f"without it each batch reads it all: CREATE INDEX {name} ON {on}"
