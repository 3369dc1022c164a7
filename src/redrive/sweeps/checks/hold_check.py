"""Verify that a policy's holds work, using the existing holds and a trial hold that is rolled back.

Type checks cannot find a default that closes every new hold, or a trigger that changes it. These checks run the same
conditions as a batch.
"""

import secrets
import uuid
from dataclasses import replace
from typing import Any, Final, NamedTuple

import sqlalchemy as sa
from sqlalchemy import ColumnElement, Connection, and_, func, or_

from redrive.sweeps.catalog.graph import Node, Owner, Protection, TenantPath, time_options
from redrive.sweeps.database.columns import TEXT, any_row, columns_equal, read, split_name, table_clause
from redrive.sweeps.database.zones import EASTERNMOST_ZONE
from redrive.sweeps.legal_holds.holds import applies_to, open_holds, refers_to_row
from redrive.sweeps.policies.policy import Holds, RetentionPolicy, as_tuple
from redrive.sweeps.policies.scope import Key, Scope
from redrive.sweeps.selection.rows import Rows, row_key
from redrive.sweeps.selection.target import is_transient_error

FAR_FUTURE: Final = 32_503_680_000_000_000
"""The year 3000, by which every row has expired."""
_TENANT_SAMPLE_SIZE: Final = 10
"""The number of tenants searched for a row to place the trial hold on."""
PLACEHOLDER_TENANT: Final = "0" * 32
"""A tenant that is valid as an integer, as text and as a UUID."""
Problem = tuple[bool, str, str | None]
"""Whether the problem prevents sweeps, its description, and a hint."""


class SchemaNote(NamedTuple):
    """A :data:`Problem` that only describes how a policy applies to the schema, and needs no action."""

    stops: bool
    what: str
    hint: str | None


def note(what: str, hint: str | None = None) -> SchemaNote:
    """Build a finding that ``sweep check`` prints only on request."""
    return SchemaNote(stops=False, what=what, hint=hint)


class Consequence(SchemaNote):
    """A note that ``sweep check`` always prints, because it says which rows a sweep keeps, deletes or changes."""


def consequence(what: str, hint: str | None = None) -> Consequence:
    """Build a note that ``sweep check`` prints without ``--notes``."""
    return Consequence(stops=False, what=what, hint=hint)


def try_hold(db: Connection, rows: Rows, policy: RetentionPolicy, *, read_only: bool = False) -> list[Problem]:
    """Test that the policy's legal hold tables protect rows. Leaves the database unchanged.

    ``read_only`` omits the trial hold. Returns each problem as (whether it prevents sweeps, description, hint).
    """
    sources: dict[Holds, Protection] = {}
    for protection in rows.graph.root.protections:
        if isinstance(protection.holds, Holds) and protection.holds in policy.all_holds:
            sources.setdefault(protection.holds, protection)
    try:
        with db.begin_nested():
            free_row = _find_free_row(db, rows)
            problems = [
                problem
                for holds, protection in sources.items()
                for problem in _unmatched_hold_problems(db, rows, rows.graph.root, holds, protection)
            ]
            for owner in rows.graph.root.owners:  # the declaring policy reports the warnings
                for source in owner.protections:
                    if isinstance(source.holds, Holds) and source.holds.tenant:
                        inherited = _unmatched_hold_problems(db, rows, owner, source.holds, source)
                        problems += (problem for problem in inherited if problem[0] and problem not in problems)
    except sa.exc.DBAPIError as exc:
        if is_transient_error(exc):
            raise  # another transaction's lock or a lost connection is not the policy's fault
        hint = "check the role's privileges, the where options, and the types of the compared columns"
        return [(True, f"the rows of {policy.table} cannot be queried: {_first_line(exc)}", hint)]
    for holds, protection in () if read_only else sources.items():
        if free_row is not None and holds.where is None:  # a row that satisfies arbitrary SQL cannot be generated
            problems += _test_trial_hold(db, rows, holds, protection, *free_row)
    return problems


def _test_trial_hold(
    db: Connection, rows: Rows, holds: Holds, protection: Protection, scope: Scope, key: Key
) -> list[Problem]:
    """Place a hold on a removable row, check that it protects the row, and roll it back."""
    # A release time that defaults to the present would otherwise leave the hold open for a few hours.
    zones = {**rows.graph.hold_timezones, time_options(holds): (EASTERNMOST_ZONE,)}
    rows = Rows(rows.policy, replace(rows.graph, hold_timezones=zones)) if holds.released else rows
    savepoint, reason = db.begin_nested(), "the INSERT added no row"
    try:
        insert = _build_hold_insert(db, rows, holds, protection, rows.parameters(scope, [key]))
        inserted_count = db.execute(insert, execution_options={"preserve_rowcount": True}).rowcount
        if not db.execute(*rows.removable_keys_query(scope, keys=[key])).all():
            return []
        if inserted_count:
            hint = "check the defaults, triggers and types of the columns listed in holds"
            return [(True, f"a new hold in {holds.table} would not protect its row", hint)]
    except sa.exc.DBAPIError as exc:
        reason = _first_line(exc)
    finally:
        savepoint.rollback()
    hint = f"confirm the number of held rows with: redrive sweep plan {rows.policy.name}"
    return [(False, f"could not insert a trial hold into {holds.table}: {reason}", hint)]


def _unmatched_hold_problems(
    db: Connection, rows: Rows, holder: Node | Owner, holds: Holds, protection: Protection
) -> list[Problem]:
    """Report open holds of which none matches a row, which suggests that the policy names the wrong columns."""
    graph, swept_table, table = rows.graph, rows.graph.table(holder.table), holder.table
    path = graph.tenant and TenantPath(graph.tenant.links[len(holder.path) :], graph.tenant.column)
    path = protection.tenant or (TenantPath((), protection.same_tenant) if protection.same_tenant else path)
    active_holds = open_holds(graph, holds, protection.unit)
    object_columns = [active_holds.c[name] for name in as_tuple(holds.object)]
    has_object = and_(sa.true(), *(column.is_not(None) for column in object_columns))
    tenant_matches = applies_to(holds, active_holds, rows.conditions.tenant_of(swept_table, path, fold=True))

    def exists(*tests: ColumnElement[bool]) -> bool:
        return bool(db.scalar(sa.select(sa.exists().where(*tests))))

    def has_matching_hold(test: ColumnElement[bool]) -> ColumnElement[bool]:
        return or_(*refers_to_row(graph, holder, protection, swept_table, active_holds, test))

    def any_swept_row(*tests: ColumnElement[bool]) -> bool:
        return bool(db.scalar(sa.select(any_row(swept_table, *tests))))

    # The indexed join settles the usual case without scanning the swept table.
    join_tests = map(columns_equal, object_columns, (swept_table.c[name] for name in protection.names))
    if not object_columns or not exists(has_object) or exists(*join_tests, tenant_matches):
        return []
    if not any_swept_row(has_matching_hold(sa.true())):
        hint = f"check that {', '.join(as_tuple(holds.object))} contains the row's {', '.join(protection.names)}"
        return [(False, f"no open hold in {holds.table} matches a row of {table}", hint)]
    if any_swept_row(has_matching_hold(sa.true()), has_matching_hold(tenant_matches)):
        return []
    # Holds on another table's rows may use the same IDs, but they would still name known tenants.
    message = f"every open hold in {holds.table} that matches a row of {table} has a different tenant from that row"
    row_tenant = f"the tenant of {table}" if holder.path else f"{table}.{rows.policy.tenant}"
    hint = f"check that {holds.table}.{holds.tenant} and {row_tenant} use the same identifiers"
    return [(not any_swept_row(any_row(active_holds, has_object, tenant_matches)), message, hint)]


def _find_free_row(db: Connection, rows: Rows) -> tuple[Scope, Key] | None:
    """Find a row on which to test a legal hold: one that no hold or related row already protects from deletion."""
    db.execute(
        *rows.next_positions_query(Scope(PLACEHOLDER_TENANT, FAR_FUTURE), limit=1)
    ).all()  # validates the statement even if the table is empty
    for tenant, *_ in db.execute(*rows.tenants(None, FAR_FUTURE, _TENANT_SAMPLE_SIZE)).all():
        scope = Scope(tenant, FAR_FUTURE)
        for position in db.execute(*rows.next_positions_query(scope, limit=1)).all():
            return scope, row_key(position[1:])
    return None


def _build_hold_insert(
    db: Connection, rows: Rows, holds: Holds, protection: Protection, parameters: dict[str, Any]
) -> Any:
    """Build the INSERT of a trial hold. Like an application, it leaves optional columns at their defaults."""
    swept_table = rows.conditions.table
    schema, table = split_name(holds.table)
    inspector = sa.inspect(db)
    columns = inspector.get_columns(table, schema)
    hold_table = table_clause(holds.table, {column["name"]: column["type"] for column in columns})
    unique_keys = [inspector.get_pk_constraint(table, schema)["constrained_columns"]]
    unique_keys += [constraint["column_names"] for constraint in inspector.get_unique_constraints(table, schema)]
    copied_columns: dict[str, Any] = dict(
        zip(as_tuple(holds.object), (swept_table.c[name] for name in protection.names), strict=True)
    )
    if holds.tenant is not None:
        copied_columns[holds.tenant] = rows.conditions.tenant_of(swept_table, rows.graph.tenant)
    row = db.execute(
        sa.select(*map(read, copied_columns.values())).select_from(swept_table).where(rows.matches_keys), parameters
    ).first()
    values = {
        name: _typed_literal(db, value, hold_table.c[name].type)
        for name, value in zip(copied_columns, row or (), strict=False)
    }
    if holds.active is not None:
        values[holds.active] = _typed_literal(db, "1", hold_table.c[holds.active].type)
    for column in columns:
        name = column["name"]
        is_optional = (
            column["nullable"] or column["default"] is not None or column.get("identity") or column.get("computed")
        )
        if name not in values and not is_optional:
            values[name] = _sample_value(db, hold_table.c[name], [name] in unique_keys, name == holds.released)
    return sa.insert(hold_table).from_select(list(values), sa.select(*values.values()))


def _sample_value(db: Connection, column: sa.ColumnClause[Any], is_unique: bool, is_release: bool) -> Any:
    """Choose a value for a required column, copying it from an existing hold where that is harmless."""
    column_type, text = column.type, "0"
    if is_unique and isinstance(column_type, sa.Integer):
        return sa.select(func.coalesce(func.max(column), 0) + 1).scalar_subquery()
    if isinstance(column_type, sa.Enum):
        text = column_type.enums[0]
    elif isinstance(column_type, sa.Uuid):
        text = str(uuid.uuid4())
    elif isinstance(column_type, sa.String):
        text = secrets.token_hex(4)
    elif isinstance(column_type, sa.DateTime | sa.Date):
        text = "9999-12-31"
    value = _typed_literal(db, text, column_type)
    return value if is_unique or is_release else func.coalesce(sa.select(column).limit(1).scalar_subquery(), value)


def _typed_literal(db: Connection, text: object, column_type: Any) -> ColumnElement[Any]:
    """Convert text to a column's type. SQLite does so by itself."""
    value = sa.literal(text, TEXT)
    return value if db.dialect.name == "sqlite" else sa.cast(value, column_type)


def _first_line(exc: sa.exc.DBAPIError) -> str:
    return str(exc.orig).partition("\n")[0]
