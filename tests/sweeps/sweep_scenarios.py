"""Generate a schema, its rows, its cleanup policies and the equivalent reference model from a seed.

All tables share column names and key values, so a condition or join that is applied to the wrong table changes the
result instead of raising an error.
"""

import enum
import itertools
import random
import uuid
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any

import sqlalchemy as sa
from tests.sweeps.sweep_model import (
    DUE,
    Link,
    Model,
    Predicate,
    Respelled,
    Retention,
    Row,
    Table,
    always,
    is_blank,
    is_time,
)

Options = dict[str, Any]

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
PAST = datetime(2020, 1, 1, tzinfo=UTC)
FUTURE = datetime(2999, 1, 1, tzinfo=UTC)
KEEP_DAYS = 100
FIRST_PLAIN_SEED = 50
"""Even seeds from this one on have no ON DELETE actions, so declared references can replace every foreign key."""
AGES = [
    *(DUE - timedelta(days=days) for days in (-5, 10, 60, KEEP_DAYS, 150, 250, *[400] * 10, *range(500, 520))),
    DUE - timedelta(days=KEEP_DAYS, hours=1),
    EPOCH,
    None,
]
STATUSES = [*["closed"] * 6, "open", "it's :odd 5%?", None]
IDENTIFIERS: list[tuple[Any, Callable[[int], Any]]] = [
    (sa.Integer, int),
    (sa.BigInteger, lambda number: 2**53 + number),
    (sa.String(20), lambda number: f"k,'{number}"),
    (sa.CHAR(8), lambda number: f"c{number}"),
    (sa.Uuid, lambda number: uuid.uuid5(uuid.NAMESPACE_OID, str(number))),
]
"""Column types of keys and tenants, each with a function that makes its nth value."""
MISSING = 999
"""The number of a key that no row has."""
INTEGER_SPELLINGS: list[Callable[[str], str]] = [lambda text: f"00{text}", lambda text: text.zfill(20)]
UUID_SPELLINGS: list[Callable[[str], str]] = [
    str.upper,
    lambda text: text.replace("-", "") if "-" in text else str(uuid.UUID(text)),
    lambda text: f"{{{uuid.UUID(text)}}}",
    lambda text: uuid.UUID(text).urn,
]


class Quirk(enum.Flag):
    """A way in which real schemas store keys. A scenario applies each of its quirks to some of its columns."""

    NONE = 0
    BLANKS = enum.auto()
    """``''`` and 0 for "no parent", and in holds for "all". Sometimes a real parent has that key."""
    UNVALIDATED_KEYS = enum.auto()
    """Foreign keys that are NOT VALID, or that SQLite has not enforced. Half of the scenarios have orphans."""
    TEXT_KEYS = enum.auto()
    """Integers and UUIDs as text and in several spellings, in declared children, references and holds."""


def _strict(column: str, test: Callable[[Any], bool]) -> Predicate:
    return lambda row: None if row[column] is None else test(row[column])


COMPARISONS: list[tuple[str, Predicate]] = [
    ("status = 'closed'", _strict("status", lambda status: status == "closed")),
    ("status <> 'it''s :odd 5%?'", _strict("status", lambda status: status != "it's :odd 5%?")),
    ("status LIKE '%e%'", _strict("status", lambda status: "e" in status)),
    ("coalesce(status, 'open') NOT IN ('open')", lambda row: row["status"] not in (None, "open")),
    ("score BETWEEN 1 AND 8", _strict("score", lambda score: 1 <= score <= 8)),
    ("NOT score % 4 = 0", _strict("score", lambda score: score % 4 != 0)),
]


class Milliseconds(sa.TypeDecorator[datetime]):
    impl = sa.BigInteger
    cache_ok = True

    def process_bind_param(self, value: datetime | None, dialect: sa.Dialect) -> int | None:
        return value and int(value.timestamp() * 1000)


class NaiveTime(sa.TypeDecorator[datetime]):
    impl = sa.DateTime
    cache_ok = True

    def process_bind_param(self, value: datetime | None, dialect: sa.Dialect) -> datetime | None:
        return value and value.replace(tzinfo=None)


class KeyText(sa.TypeDecorator[Any]):
    """Stores an integer or a UUID as the database would print the key, unless it is :class:`Respelled`."""

    impl = sa.Text
    cache_ok = True

    def process_bind_param(self, value: Any, dialect: sa.Dialect) -> str | None:
        if isinstance(value, Respelled):
            return value.spell(str(self.process_bind_param(value.key, dialect)))
        if isinstance(value, uuid.UUID) and dialect.name == "sqlite":
            return value.hex
        return None if value is None else str(value)


class Scenario:
    """A random database. ``swept`` is its main policy, and ``models`` predicts the result of each policy to run."""

    def __init__(self, seed: int, *, declares_references: bool = False, quirks: Quirk = Quirk.NONE) -> None:
        """With ``declares_references``, policies declare each foreign key without an action, which the schema omits.

        With ``quirks``, they declare some of those keys. A seed has the same tables and links with any quirks.
        """
        self._quirks, self._quirk_random = quirks, random.Random(-seed - 1)
        self.has_orphans = self._has_quirk(Quirk.UNVALIDATED_KEYS, 0.5)
        self._unvalidated_keys: list[sa.ForeignKeyConstraint] = []
        self._declares_references = declares_references
        self._has_actions = seed < FIRST_PLAIN_SEED or seed % 2 == 1
        self._references: list[str] = []
        self._lacks_projects = False
        self.rows_without_tenant: list[Row] = []
        self._generate(seed)
        if self._lacks_projects:
            self._add_rows_without_project()
        names = list(self.policies)
        for number, reference in enumerate(self._references):  # it must not matter which policy declares it
            self.policies[names[number % len(names)]].setdefault("references", []).append(reference)

    def _generate(self, seed: int) -> None:
        self._random = random.Random(seed)
        self._pick = self._random.choice
        self._serials = itertools.count(1)
        self._schema = sa.MetaData()
        self._tables: list[Table] = []
        self._nth_ids: dict[str, Callable[[int], Any]] = {}
        self._time = self._pick([NaiveTime, sa.DateTime(timezone=True)])
        self._tenant_type, nth_tenant = self._pick(IDENTIFIERS)
        self._tenants = [nth_tenant(number) for number in (1, 2, 3)]
        self._tenant_option = self._pick(["tenant", "tenant", False, {"via": "project_id", "column": "tenant"}])
        self.policies: dict[str, Options] = {}
        self.models: dict[str, Model] = {}

        self._root = root = self._entity(40)
        self._parents = [root]
        self.model = self._policy("swept", root, KEEP_DAYS)
        self.model.declares_children = True
        self._options = options = self.policies["swept"]
        options |= {"batch": self._pick([3, 7, 5000]), "partition": self._pick([10, 50000])}
        if isinstance(self._tenant_option, dict):
            self._add_projects()
        if self._chance(0.2):
            self._use_expiry()
        elif self._tenant_option and self._chance(0.4):
            self._add_tenant_periods()
        if self._chance(0.25):
            self._policy("other", root, 1000)
            del self.models["other"]
            if "where" in self.policies["other"]:
                options.setdefault("where", "true")  # confirms that the overlap is intended
        if self._chance(0.1):
            self._use_soft_delete()
            self._add_owners(root, ["NO ACTION", "CASCADE", "SET NULL"])
            self.models = {"swept": self.model}
            return
        self._add_children(root, options, depth=1)
        children = self._parents[1:]
        if self._chance(0.25):
            self._link(root, root, self._pick(["NO ACTION", "CASCADE", "SET NULL"]), share=0.2)
        for _ in range(self._pick([0, 1, 2])):
            table = self._entity(4)
            self._link(table, self._pick(self._parents), self._pick(["NO ACTION", "RESTRICT", "SET NULL"]))
            if self._chance(0.5):
                self._policy(table.name.lower(), table, 300)
        for table in self._random.sample(self._parents, min(2, len(self._parents))):
            self._add_owners(table, ["NO ACTION", "RESTRICT", "SET NULL"])
        if children and self._chance(0.3):
            self.model.delete_unexpired = options["delete_unexpired"] = [self._pick(children).name]

    def _add_rows_without_project(self) -> None:
        """Add rows that have no tenant, and so stay. Nothing refers to them, and the model does not know them."""
        for number, row in enumerate(self._root.rows[:6]):
            orphan = dict.fromkeys(row) | {name: row[name] for name in ("tenant", "version", "status", "score", "at")}
            orphan |= {"serial": next(self._serials), "project_id": self._quirk_random.choice([0, MISSING])}
            if "removed" in row:
                orphan["removed"] = row["removed"]
            self.rows_without_tenant.append(orphan | {"id": self._nth_ids[self._root.name](MISSING + 1 + number)})

    def create(self, engine: sa.Engine) -> None:
        with engine.begin() as db:
            self._schema.create_all(db, checkfirst=False)
            self.drop_unvalidated_keys(db)
            for table in self._schema.sorted_tables:
                db.execute(table.insert(), table.info["rows"])
            if self.rows_without_tenant:
                db.execute(self._sql(self._root).insert(), self.rows_without_tenant)
            for key in self._unvalidated_keys if db.dialect.name == "postgresql" else ():
                db.execute(sa.schema.AddConstraint(key))

    def drop_unvalidated_keys(self, db: sa.Connection) -> None:
        """Let PostgreSQL accept orphans. SQLite does not enforce keys on the tests' connections."""
        for key in self._unvalidated_keys if db.dialect.name == "postgresql" else ():
            db.execute(sa.schema.DropConstraint(key))

    def deleted(self, engine: sa.Engine) -> set[int]:
        """Return the serials of the rows, in any table, that were deleted or soft-deleted."""
        queries = [
            sa.select(table.c.serial).where(table.info.get("live", sa.true())) for table in self._schema.tables.values()
        ]
        with engine.connect() as db:
            remaining = set(db.scalars(sa.union_all(*queries)))
        return {row["serial"] for table in self._tables for row in table.rows} - remaining

    def delete_unused_parents(self, engine: sa.Engine) -> None:
        """Delete a third of the rows that no live row refers to, as an application might, unaware of the archive."""
        deleted = set() if "soft_delete" in self._options else self.deleted(engine)  # marked rows still refer
        with engine.begin() as db:
            for table in (table for table in self._tables if table.links):
                referred = {
                    tuple(row[column] for column in link.columns)
                    for link in table.links
                    for row in link.table.rows
                    if row["serial"] not in deleted
                }
                serials = [row["serial"] for row in table.rows[::3] if table.key_of(row) not in referred]
                db.execute(self._sql(table).delete().where(self._sql(table).c.serial.in_(serials)))

    def describe(self, serials: set[int]) -> list[tuple[str, Row]]:
        return [(table.name, row) for table in self._tables for row in table.rows if row["serial"] in serials]

    # Tables

    def _table(self, prefix: str, size: int, key: tuple[str, ...] = ("serial",)) -> Table:
        table = Table(f"{prefix}_{len(self._tables)}", key, [{} for _ in range(size)])
        self._tables.append(table)
        sa.Table(table.name, self._schema, info={"rows": table.rows})
        self._column(table, "serial", sa.Integer, [next(self._serials) for _ in table.rows])
        self._random_column(table, "status", sa.Text, STATUSES)
        self._random_column(table, "score", sa.Integer, [*range(10), None])
        return table

    def _entity(self, size: int) -> Table:
        """Add a table that a policy can sweep. Under a composite key, ``id`` alone is not unique."""
        key = self._pick([("id",), ("id",), ("tenant", "id"), ("id", "version")])
        table = self._table(self._pick(["item", "Order"]), size, key)
        id_type, nth_id = self._pick(IDENTIFIERS)
        self._column(table, "tenant", self._tenant_type, [self._tenants[n % 3] for n in range(size)])
        numbers = [n if len(key) == 1 else n // 3 for n in range(size)]
        ids = [nth_id(number + bool(self._quirks)) for number in numbers]
        if self._has_quirk(Quirk.BLANKS, 0.25) and (blank := _blank(sa.types.to_instance(id_type))) is not None:
            ids = [value if number else blank for number, value in zip(numbers, ids, strict=True)]
        self._column(table, "id", id_type, ids)
        self._nth_ids[table.name] = nth_id
        self._column(table, "version", sa.Integer, [n % 3 for n in range(size)])
        self._random_column(table, "at", self._pick([self._time, self._time, Milliseconds]), AGES)
        return table

    def _column(self, table: Table, name: str, kind: Any, values: list[Any]) -> None:
        self._sql(table).append_column(sa.Column(name, kind, primary_key=name in table.key, autoincrement=False))
        for row, value in zip(table.rows, values, strict=True):
            row[name] = value

    def _random_column(self, table: Table, name: str, kind: Any, choices: list[Any]) -> None:
        self._column(table, name, kind, self._random.choices(choices, k=len(table.rows)))

    def _reference(self, table: Table, parent: Table, targets: list[Row | None], as_text: bool) -> tuple[str, ...]:
        """Add indexed columns that store the key of each row's target. ``as_text`` applies to an integer or UUID id."""
        columns = tuple(f"ref{len(self._sql(table).c)}_{part}" for part in parent.key)
        for column, part in zip(columns, parent.key, strict=True):
            kind = self._sql(parent).c[part].type
            kind = KeyText() if as_text and part == "id" and not isinstance(kind, sa.String) else kind
            self._column(table, column, kind, [row and row[part] for row in targets])
        self._index(table, *columns)
        return columns

    def _respell(self, table: Table, columns: tuple[str, ...], share: float) -> None:
        """Give a share of the keys that are stored as text another spelling."""
        for column in (name for name in columns if isinstance(self._sql(table).c[name].type, KeyText)):
            for row in table.rows:
                if row[column] not in (None, "") and self._quirk_random.random() < share:
                    spellings = INTEGER_SPELLINGS if isinstance(row[column], int) else UUID_SPELLINGS
                    row[column] = Respelled(row[column], self._quirk_random.choice(spellings))

    def _fill_unset_references(self, link: Link) -> None:
        """Replace NULLs with blanks and with keys of missing rows, which no validated foreign key would allow."""
        column = link.columns[link.parent.key.index("id")]
        blank = _blank(self._sql(link.table).c[column].type) if self._has_quirk(Quirk.BLANKS, 0.8) else None
        for row in (row for row in link.table.rows if row[column] is None):
            is_orphan = self.has_orphans and self._quirk_random.random() < 0.3
            key = {"tenant": row["tenant"], "id": self._nth_ids[link.parent.name](MISSING) if is_orphan else blank}
            values = tuple(key.get(part, 0) for part in link.parent.key)
            # A blank refers to a real parent that has this key. The model has no references between tenants.
            parents = (parent for parent in link.parent.rows if link.parent.key_of(parent) == values)
            if key["id"] is not None and all(parent["tenant"] == row["tenant"] for parent in parents):
                row.update(zip(link.columns, values, strict=True))

    def _index(self, table: Table, *columns: str) -> None:
        sql = self._sql(table)
        sa.Index(f"{table.name}_index_{len(sql.indexes)}", *(sql.c[name] for name in dict.fromkeys(columns)))

    def _sql(self, table: Table) -> sa.Table:
        return self._schema.tables[table.name]

    # Relationships

    def _link(self, table: Table, parent: Table, on_delete: str | None, share: float = 0.9) -> Link:
        """Point a share of the rows at parents of the same tenant. ``on_delete=None`` adds no foreign key."""
        targets = []
        for row in table.rows:
            candidates = parent.rows[: table.rows.index(row) + 1] if table is parent else parent.rows
            candidates = [candidate for candidate in candidates if candidate["tenant"] == row["tenant"]]
            targets.append(self._pick(candidates) if self._chance(share) else None)
        on_delete = on_delete if self._has_actions else on_delete and "NO ACTION"
        is_declared = self._is_declared(on_delete)
        as_text = (on_delete is None or is_declared) and self._has_quirk(Quirk.TEXT_KEYS, 0.7)
        link = Link(table, self._reference(table, parent, targets, as_text), parent, on_delete)
        if not (on_delete and self._foreign_key(table, link.columns, parent, on_delete, is_declared)):
            self._fill_unset_references(link)
            self._respell(table, link.columns, 0.2)
        parent.links.append(link)
        table.outgoing.append(link)
        return link

    def _is_declared(self, on_delete: str | None) -> bool:
        """Choose whether a declared reference replaces a foreign key."""
        return on_delete in ("NO ACTION", "RESTRICT") and (
            self._declares_references or self._has_quirk(self._quirks, 0.5)
        )

    def _foreign_key(
        self, table: Table, columns: tuple[str, ...], parent: Table, on_delete: str, is_declared: bool
    ) -> bool:
        """Add a foreign key or a declared reference, and return whether every row must satisfy it."""
        if is_declared:
            self._references.append(f"{table.name}({', '.join(columns)}) -> {parent.name}({', '.join(parent.key)})")
            return False
        is_valid = not self._has_quirk(Quirk.UNVALIDATED_KEYS, 0.5)
        key = sa.ForeignKeyConstraint(
            columns,
            [self._sql(parent).c[part] for part in parent.key],
            name=f"{table.name}_{columns[0]}_key",
            ondelete=on_delete,
            postgresql_not_valid=not is_valid,
        )
        self._sql(table).append_constraint(key)
        self._unvalidated_keys += [] if is_valid else [key]
        return is_valid

    def _add_owners(self, table: Table, actions: list[str]) -> None:
        """Add a chain of tables above a table. Each may have a policy with holds, and may refer to itself."""
        for _ in range(self._pick([0, 1, 1, 2])):
            owner = self._entity(18)
            link = self._link(table, owner, self._pick(actions), share=0.5)
            if self._chance(0.15):
                self.model.not_owned_by.append(link)
                self._options.setdefault("not_owned_by", []).append(f"{table.name}.{link.columns[0]}")
            if self._chance(0.3):
                self._link(owner, owner, "NO ACTION", share=0.5)
            if self._chance(0.8):
                self._policy(owner.name.lower(), owner, 300)
            table, actions = owner, ["NO ACTION", "CASCADE", "SET NULL"]

    def _add_children(self, parent: Table, options: Options | None, depth: int) -> None:
        """Add a tree of child tables. ``options`` is None below a cascade that the policy does not declare."""
        for _ in range(self._pick({1: [0, 1, 1, 2, 2], 2: [0, 1, 1, 2], 3: [0, 1], 4: [0]}[depth])):
            table, declared = self._entity(24), None
            if options is None or (self._chance(0.3) and self._has_actions):
                self._link(table, parent, "CASCADE")
            else:
                on_delete = self._pick([None, "NO ACTION", "RESTRICT", "CASCADE", "SET NULL"])
                link = self._link(table, parent, on_delete)
                declared = {"table": table.name, "column": _names(link.columns)}
                link.declared = self._maybe_where(declared)
                if on_delete is None:  # confirms the column, in case another one has a foreign key to the same parent
                    declared.setdefault("where", "true")
                if self._chance(0.4):
                    declared["holds"] = self._pick([self._row_hold, self._hold_table])(table)
                options.setdefault("children", []).append(declared)
            for number in range(self._pick([0, 0, 0, 1, 1, 2])):
                name = f"{table.name.lower()}_{number}"
                self._policy(name, table, self._pick([30, 300]))
                self.policies[name].setdefault("where", "true")  # confirms that an overlap is intended
            second_parent = self._pick(self._parents)
            self._parents.append(table)
            if self._chance(0.25):
                self._link(table, second_parent, self._pick(["NO ACTION", "CASCADE"]), share=0.4)
            else:
                self._add_children(table, declared, depth + 1)

    def _add_projects(self) -> None:
        projects = self._table("project", 6)
        self._column(projects, "tenant", self._tenant_type, self._tenants * 2)
        self._index(projects, "tenant")
        serials = [projects.rows[number % 6]["serial"] for number in range(len(self._root.rows))]
        self._column(self._root, "project_id", sa.Integer, serials)
        self._sql(self._root).c.project_id.nullable = not self._quirks
        is_valid = self._foreign_key(self._root, ("project_id",), projects, "NO ACTION", self._is_declared("NO ACTION"))
        self._lacks_projects = self.has_orphans and not is_valid
        self._index(self._root, "project_id", "at", *self._root.key)

    # Policies

    def _policy(self, name: str, table: Table, days: int) -> Model:
        tenant = self._tenant_option if table is self._root else "tenant"
        options = {"table": table.name, "key": _names(table.key), "tenant": tenant, "age": "at", "keep": f"{days}d"}
        if isinstance(self._sql(table).c.at.type, Milliseconds):
            options["unit"] = "ms"
        holds = [
            self._row_hold(table) if self._chance(0.4) else self._hold_table(table, by_tenant=bool(tenant))
            for _ in range(self._pick([0, 1, 1, 2]))
        ]
        options |= {"holds": holds or False, "timezone": "UTC", "max_share": "100%"}
        self._index(table, "tenant", "at", *table.key)
        self._index(table, "at", *table.key)
        self.policies[name] = options
        table.retentions.append(Retention(days, self._maybe_where(options)))
        return self.models.setdefault(name, Model(table, table.retentions[-1]))

    def _use_expiry(self) -> None:
        self._options["expires"] = self._options.pop("age")
        if self._chance(0.5):
            del self._options["keep"]
            self.model.retention.days = 0

    def _add_tenant_periods(self) -> None:
        size = self._pick([2, 3])
        tenants = self._table("org", size, ("id",))
        self._column(tenants, "id", self._tenant_type, self._tenants[:size])
        self._random_column(tenants, "days", sa.Integer, [None, 30, 30, 200, 450, 0, -1])
        self._options["tenants"] = {"table": tenants.name, "column": "id", "keep": "days", "unit": "d"}
        self.model.retention.tenant_days = {row["id"]: row["days"] for row in tenants.rows if row["days"] is not None}

    def erase_soft_delete_times(self, engine: sa.Engine) -> None:
        """Give every soft-deleted row the same time, because the database's clock differs between runs."""
        table = self._sql(self._root)
        if "soft_delete" in self._options and not isinstance(table.c.removed.type, sa.Boolean):
            with engine.begin() as db:
                db.execute(table.update().where(~table.info["live"]).values(removed=sa.text("'2020-01-01 00:00:00'")))

    def _use_soft_delete(self) -> None:
        kind, live = self._pick([(self._time, None), (sa.Boolean, False)])
        self._random_column(self._root, "removed", kind, [live])
        self._sql(self._root).info["live"] = self._sql(self._root).c.removed.is_(live)
        self._options["soft_delete"] = "removed"

    def _maybe_where(self, options: Options) -> Predicate:
        if self._chance(0.6):
            return always
        options["where"], predicate = self._condition()
        return predicate

    def _condition(self) -> tuple[str, Predicate]:
        (left_sql, left), (right_sql, right) = self._random.sample(COMPARISONS, 2)
        if self._chance(0.4):
            return left_sql, left
        operator, combine = self._pick([("AND", min), ("OR", max)])
        truth = [False, None, True].index
        return f"{left_sql} {operator} {right_sql}", lambda row: combine(left(row), right(row), key=truth)

    # Legal holds

    def _row_hold(self, table: Table) -> Options:
        column = f"legal_hold_{len(table.holds)}"
        kind, held, unheld = self._pick([(sa.Boolean, True, False), (self._time, FUTURE, PAST)])
        self._random_column(table, column, kind, [held, *[unheld, None] * 5])
        table.holds.append(lambda row: row[column] == held)
        # A time column that holds no row is refused, unless the source confirms that it records when holds end.
        is_ambiguous = held == FUTURE and all(row[column] != held for row in table.rows)
        return {"column": column, "where": "true"} if is_ambiguous else {"column": column}

    def _hold_table(self, table: Table, by_tenant: bool = False) -> Options:
        """Add a table of cases. A case with a NULL or blank object or tenant applies to every object or tenant."""
        by_tenant = by_tenant and self._chance(0.7)
        by_object = not by_tenant or self._chance(0.8)
        cases = self._table("hold", 5 if by_object else 1)
        options: Options = {"table": cases.name}
        targets = self._random.choices(table.rows, k=len(cases.rows))
        objects = [None if not by_object or (by_tenant and self._chance(0.05)) else row for row in targets]
        tenants = [
            None if held_row and self._chance(0.2) else row["tenant"]
            for row, held_row in zip(targets, objects, strict=True)
        ]
        columns: tuple[str, ...] = ()
        if by_object:
            columns = self._reference(cases, table, objects, self._has_quirk(Quirk.TEXT_KEYS, 0.5))
            self._respell(cases, columns, 0.7)
            options["object"] = _names(columns)
        if by_tenant:
            options["tenant"] = "tenant"
            self._column(cases, "tenant", self._tenant_type, tenants)
            self._index(cases, "tenant")
        is_open = self._case_state(cases, options)
        matched = [*zip(columns, table.key, strict=False), *[("tenant", "tenant")] * by_tenant]
        for column, _ in matched if self._has_quirk(Quirk.BLANKS, 0.7) else ():
            kind = self._sql(cases).c[column].type
            blank = uuid.UUID(int=0) if isinstance(kind, sa.Uuid) else _blank(kind)
            for case in (case for case in cases.rows if case[column] is None):
                case[column] = self._quirk_random.choice(["", " "]) if blank == "" else blank

        def applies(case: Row, row: Row) -> bool:
            pairs = ((case[column], row[name]) for column, name in matched)
            return all(is_blank(value) or getattr(value, "key", value) == key for value, key in pairs)

        table.holds.append(lambda row: any(is_open(case) and applies(case, row) for case in cases.rows))
        return options

    def _case_state(self, cases: Table, options: Options) -> Predicate:
        """Choose how a case is closed, and return the test for an open case."""
        match self._pick(["released", "active", "where", "never"]):
            case "released":
                self._random_column(cases, "released_at", self._time, [None, EPOCH, FUTURE, PAST, PAST])
                options["released"] = "released_at"
                return lambda case: not (is_time(case["released_at"]) and case["released_at"] < DUE)
            case "active":
                self._random_column(cases, "is_active", sa.Boolean, [True, False, None])
                options["active"] = "is_active"
                return lambda case: case["is_active"] is not False
            case "where":
                options["where"], matches = self._condition()
                return lambda case: matches(case) is not False
        return always

    def _chance(self, probability: float) -> bool:
        return self._random.random() < probability

    def _has_quirk(self, quirk: Quirk, probability: float) -> bool:
        return bool(quirk & self._quirks) and self._quirk_random.random() < probability


def _blank(kind: Any) -> Any:
    """Return the value that a column of this type has for "none" if it is not NULL. A UUID has no such value."""
    return 0 if isinstance(kind, sa.Integer) else "" if isinstance(kind, sa.String | KeyText) else None


def _names(columns: tuple[str, ...]) -> str | list[str]:
    return columns[0] if len(columns) == 1 else list(columns)
