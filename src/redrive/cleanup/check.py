"""What in a live schema is in the way of a policy, looked at before anything is deleted."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection, and_
from sqlalchemy.sql.elements import quoted_name
from sqlalchemy.types import NullType

from redrive.cleanup.columns import moment, quoted, split_name, table_of, types_of
from redrive.cleanup.hold_check import Problem, try_hold
from redrive.cleanup.policy import UNITS, RetentionPolicy
from redrive.cleanup.references import ForeignKey, ForeignKeys, keeping_cases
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
        policy = rows.policy
        for source in policy.sources:
            hold_version(db, source.holds, "")
    except ConfigError as exc:
        yield Finding(policy.name, True, exc.message, exc.hint)
        return
    for stops, what, hint in (
        *_indexes(db, policy),
        *_references(db, policy),
        *_columns(db, policy),
        *_ages(db, policy),
        *_releases(db, policy),
        *hidden_health(db, policy),
        *_impatience(db, policy),
        *try_hold(db, rows, policy),
    ):
        yield Finding(policy.name, stops, what, hint)


def _indexes(db: Connection, policy: RetentionPolicy) -> Iterator[Problem]:
    """Indexes without which each batch, or each of its rows, reads a whole table; and what would let wrong rows go."""
    if db.dialect.name == "postgresql" and (heir := db.scalar(statement("heirs"), {"name": quoted(policy.table)})):
        yield True, f"rows of {heir}, which inherits from {policy.table}, would go too", "name a table without heirs"
    if not any(unique and columns == [policy.key] for columns, unique in _indexed(db, policy.table)):
        hint = "key names the primary key; if that has several columns, one must be unique by itself, with an index"
        yield True, f"{policy.table}.{policy.key} is not unique", hint
    wanted = [(policy.table, [policy.tenant, policy.age, policy.key])]
    if policy.holds is not None:
        wanted.append((policy.holds.table, [policy.holds.object]))
    wanted += [(child.table, [child.column]) for child in policy.children]
    for table, columns in wanted:
        needed = columns[:2]  # the key after them saves a little sorting
        if not any(found[: len(needed)] == needed for found, _ in _indexed(db, table)):
            yield True, f"{table} has no index that begins with {', '.join(needed)}", _make_index(db, table, columns)


def _references(db: Connection, policy: RetentionPolicy) -> Iterator[Problem]:
    """What other tables do when a row goes."""
    keys = ForeignKeys(db)
    own, records = keys.known_as(policy.table), "let it be ON DELETE SET NULL: cases are kept"
    known = dict.fromkeys(keys.cases(policy), records) | {own: "give a function that does away with the rows"}
    declared = {(keys.known_as(child.table), child.column) for child in policy.children}
    keeping = keeping_cases(keys, policy).values()
    for one in [] if policy.anonymise else keys.to(policy.table):
        name, column = keys.known_as(one.table), keys.column(one, policy.key)
        if one in keeping:
            yield False, f"a row stays while {one.table} has a case that names it, a closed one too", records
        elif (name, column) not in declared:
            child = f'declare it: children = [{{ table = "{one.table}", column = "{column}" }}]'
            yield from _reference(db, one, column, known.get(name, known[own] if column is None else child))
    gone: set[str] = set()
    for before in policy.children:  # in the order in which their rows go
        gone.add(keys.known_as(before.table))
        for one in keys.to(before.table):
            if (name := keys.known_as(one.table)) not in gone and one not in keeping:
                hint = f"if {one.table} has the swept row's key too, put it before {before.table} among the children"
                column = keys.column(one, before.column)
                yield from _reference(db, one, column, known.get(name, f"{hint}; else give a function"))


def _reference(db: Connection, key: ForeignKey, column: str | None, hint: str) -> Iterator[Problem]:
    """What becomes of the rows of a table that refer to some that go."""
    column = column or key.columns[0]
    name = f"{key.table}.{column}"
    if key.action == "CASCADE":
        yield True, f"rows of {key.table} would go with the rows that {name} refers to, unseen", hint
    elif key.action in ("SET NULL", "SET DEFAULT"):
        yield False, f"{name} loses what it refers to", None
    else:
        yield False, f"a row that {name} refers to cannot go: its tenant's partition would be a dead letter", hint
    wanted, count = ({column}, set(key.columns)), len(key.columns)
    if not any({*found[:1]} in wanted or {*found[:count]} in wanted for found, _ in _indexed(db, key.table)):
        yield True, f"{key.table} has no index that begins with {column}", _make_index(db, key.table, [column])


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
    rows = sa.table(quoted_name(table, True), sa.column(policy.key), sa.column(policy.age), schema=schema)
    key, age = rows.c[policy.key], rows.c[policy.age]
    newest = sa.select(age.label("age")).where(age.is_not(None)).order_by(key.desc()).limit(SAMPLE).subquery()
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


def _indexed(db: Connection, name: str) -> Iterable[tuple[list[Any], bool]]:
    """The columns of each index of a table, and whether it is unique."""
    schema, table = split_name(name)
    found = sa.inspect(db)
    yield list(found.get_pk_constraint(table, schema)["constrained_columns"]), True
    for one in found.get_unique_constraints(table, schema):
        yield list(one["column_names"]), True
    for index in found.get_indexes(table, schema):
        if not any(option.endswith("_where") for option in index.get("dialect_options", {})):
            yield list(index["column_names"]), bool(index["unique"])
