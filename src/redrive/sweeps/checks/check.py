"""Check a policy against the live schema before anything is deleted."""

import json
import shlex
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import ColumnElement, Connection
from sqlalchemy.types import NullType

from redrive.domain.units import DAY
from redrive.errors import ConfigError
from redrive.ledger.records import Record
from redrive.sweeps.catalog.graph import Graph, Node, Reference
from redrive.sweeps.catalog.links import column_origins, nullable_columns
from redrive.sweeps.catalog.periods import describe_invalid_periods, find_invalid_periods
from redrive.sweeps.catalog.recorded_references import unrecorded_references, withdrawn_references
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.catalog.row_security import check_row_security
from redrive.sweeps.checks import privileges, replication
from redrive.sweeps.checks.django_models import on_delete_problems
from redrive.sweeps.checks.hold_advice import ignored_holds, past_hold_times, undeclared_holds
from redrive.sweeps.checks.hold_check import Consequence, Problem, SchemaNote, consequence, note, try_hold
from redrive.sweeps.checks.indexes import index_problems
from redrive.sweeps.checks.obstacles import find_obstacles
from redrive.sweeps.checks.polymorphic import cross_tenant_problems, polymorphic_problems
from redrive.sweeps.checks.trigger_deletions import trigger_problems
from redrive.sweeps.checks.undeclared_references import proposed_reference_problems, unlinked_read_problems
from redrive.sweeps.database import times
from redrive.sweeps.database.columns import (
    expression,
    julian_day,
    quote_table,
    read_column_types,
    split_name,
    table_clause,
)
from redrive.sweeps.database.guard import PeriodGuard, delays_every_update, hold_version
from redrive.sweeps.database.tables import check_installed, own_time, statement
from redrive.sweeps.legal_holds.hold_sources import (
    RECORD_LINKS_HINT,
    describe_links,
    ignored_links,
    lost_links,
    refuse_lost_links,
    unrecorded_links,
)
from redrive.sweeps.policies.policy import UNITS, RetentionPolicy, last_name
from redrive.sweeps.policies.scope import NO_TENANT_HINT
from redrive.sweeps.selection.rows import Rows

SAMPLE_SIZE: Final = 1000
"""The number of recent rows that are read to check the format of their times."""
_INSUFFICIENT_PRIVILEGE: Final = "42501"


@dataclass(frozen=True, slots=True)
class PolicyFinding(Record):
    """An error, warning or note about a policy's tables."""

    policy: str
    stops: bool
    """Whether it is an error. An error of a check prevents sweeps, but one that only a sample shows does not."""
    what: str
    hint: str | None = None
    is_note: bool = False
    """Whether it only describes how the policy applies to the schema, and needs no action."""
    is_consequence: bool = False
    """Whether it is a note about a sweep's effects, such as a cascade or one policy blocking another."""


def check_policy(db: Connection, policy: RetentionPolicy, *, read_only: bool = False) -> Iterator[PolicyFinding]:
    """Yield a policy's errors, warnings and notes. Unless ``read_only``, insert a trial hold and roll it back."""
    try:
        for problem in _find_problems(db, policy, read_only=read_only):
            is_note, is_consequence = isinstance(problem, SchemaNote), isinstance(problem, Consequence)
            yield PolicyFinding(policy.name, *problem, is_note=is_note, is_consequence=is_consequence)
    except ConfigError as exc:
        yield PolicyFinding(policy.name, True, exc.message, exc.hint)


def by_severity(findings: Iterable[PolicyFinding]) -> list[PolicyFinding]:
    """Return the distinct findings: errors, then warnings, then notes."""
    return sorted(dict.fromkeys(findings), key=lambda finding: (not finding.stops, finding.is_note))


def _find_problems(db: Connection, policy: RetentionPolicy, *, read_only: bool) -> Iterator[Problem]:
    check_installed(db, policy)
    if missing_privileges := privileges.find_missing_privileges(db, privileges.inspection_privileges(policy)):
        yield from missing_privileges
        return
    _check_visibility(db, privileges.inspection_privileges(policy))
    rows = Rows.reflect(db, policy)
    catalog = SchemaCatalog(db)
    catalog.declare(policy)
    catalog.preload(rows.graph.types)
    _refuse_blob_keys(db, rows)
    yield from _key_problems(catalog, rows.graph)
    yield from _reference_notes(catalog, rows.graph)
    yield from _bypassed_policies(rows.graph)
    yield from on_delete_problems(rows.graph)
    if missing_privileges := privileges.find_missing_privileges(db, privileges.sweep_privileges(rows.graph)):
        yield from missing_privileges
        return
    yield from privileges.recommended_grants(db, rows.graph)
    yield from replication.problems(db)
    yield from unlinked_read_problems(catalog, rows)
    yield from run_if_permitted(proposed_reference_problems, catalog, rows)
    for name in ignored_links(catalog, rows.graph) or ():
        message = f"before the upgrade, set_null on {name} let {policy.name} delete rows that inherit legal holds"
        yield consequence(message, "the holds apply again; restore any missing held rows from an archive or a backup")
    refuse_lost_links(policy.name, lost_links(catalog, rows.graph))
    if links := describe_links(unrecorded_links(catalog, rows.graph)):
        yield (
            False,
            f"an edit or a migration could end these unrecorded holds unnoticed: {'; '.join(links)}",
            RECORD_LINKS_HINT,
        )
    yield from _recorded_reference_problems(catalog, rows.graph)
    _check_visibility(db, privileges.count_privileges(rows.graph))
    yield from run_if_permitted(index_problems, catalog, rows)
    yield from _guard_problems(db, rows.graph)
    # SQLite's types do not show whether its text has an offset.
    if policy.timezone is None and catalog.is_postgres and rows.graph.age_lacks_zone(policy, rows.graph.root.table):
        yield note(
            f"{policy.table}.{policy.age} has no time zone, so it is read as UTC-12 and rows expire late",
            'set timezone to "UTC" or the IANA zone in which your application writes it',
        )
    yield from _rows_without_tenant(db, rows) if read_only else ()  # otherwise a scan would block SQLite's writers
    for check in (
        _longer_period_problems,
        _column_problems,
        partial(_age_problems, all_rows=rows if read_only else None),  # otherwise a scan would block SQLite's writers
        _release_problems,
        hidden_health,
        _lock_timeout_problems,
    ):
        yield from check(db, policy)
    hold_problems = try_hold(db, rows, policy, read_only=read_only)
    yield from hold_problems
    if not any(is_fatal for is_fatal, _, _ in hold_problems):  # otherwise the same statements would fail again
        hold_checks = past_hold_times, undeclared_holds, trigger_problems, ignored_holds
        child_checks = polymorphic_problems, cross_tenant_problems
        for inspect in (_period_problems, *hold_checks, *child_checks, find_obstacles):
            yield from run_if_permitted(inspect, catalog, rows)


def find_unchecked_holds(db: Connection, rows: Rows) -> ConfigError | None:
    """Repeat the checks for holds that a batch would miss, which a migration can add after a sweep has started."""
    catalog = SchemaCatalog(db)
    catalog.declare(rows.policy)
    catalog.preload(rows.graph.types)
    for inspect in (undeclared_holds, trigger_problems):
        for stops, message, hint in run_if_permitted(inspect, catalog, rows):
            if stops:
                return ConfigError(message, param="cleanup", hint=hint)
    return None


def run_if_permitted(
    inspect: Callable[[SchemaCatalog, Rows], Iterable[Problem]], catalog: SchemaCatalog, rows: Rows
) -> list[Problem]:
    """Run a check that follows foreign keys, which may lead into a schema that the sweeping role has no access to."""
    problems: list[Problem] = []
    try:
        with catalog.db.begin_nested():
            problems.extend(inspect(catalog, rows))  # keeps the problems that precede an error
    except sa.exc.DBAPIError as exc:
        if getattr(exc.orig, "sqlstate", None) != _INSUFFICIENT_PRIVILEGE:
            raise
        reason = str(exc.orig).partition("\n")[0]
        problems.append((False, f"some related tables were not checked: {reason}", "run the check as their owner"))
    return problems


def _recorded_reference_problems(catalog: SchemaCatalog, graph: Graph) -> Iterator[Problem]:
    """Report the differences between the declared references and the recorded ones."""
    policy = graph.policy
    if references := unrecorded_references(catalog, policy):
        yield False, f"these references are not recorded yet: {'; '.join(map(str, references))}", RECORD_LINKS_HINT
    for name, reference in withdrawn_references(catalog, (policy, *policy.peers)):
        message = f'"{reference}" still applies, because policy {name} declared it'
        command = f"redrive sweep install --forget {shlex.quote(name)}"
        hint = f"add it to references or, to end it and the holds that it passes on, also in archives, run: {command}"
        if name == policy.name:
            yield False, message, hint
        elif any(
            catalog.overlap(node.table, table) for node in graph.nodes for table in (reference.table, reference.to)
        ):
            yield consequence(message, hint)  # no warning, because that policy may belong to another application


def _guard_problems(db: Connection, graph: Graph) -> Iterator[Problem]:
    """Report the triggers that are missing, or that delay more updates than a sweep needs."""
    for guard in graph.guards:
        if hold_version(db, guard, "") is None:  # SQLite drops a table's triggers when a migration rebuilds it
            yield False, f"{guard.table} has no guard, so receipts lack its hold version", "run: redrive sweep install"
        elif isinstance(guard, PeriodGuard) and delays_every_update(db, guard):
            yield consequence(
                f"an update of {guard.table} waits for running batches even if it changes no period",
                "as the table's owner, run: redrive sweep install; the wait remains if the table also stores holds, or "
                "the periods of another application or of a removed policy, whose --forget also ends its legal holds",
            )


def _bypassed_policies(graph: Graph) -> Iterator[Problem]:
    """Report children that are deleted without the archive or the jobs of their own table's policy."""
    policy = graph.policy
    children = {last_name(node.table) for node in graph.nodes[1:]}
    policy_jobs = {(job.handler, last_name(job.table or policy.table)) for job in policy.after_delete}
    for peer in policy.peers:
        if last_name(peer.table) in children:
            subject = f"rows of {peer.table} that are deleted with {policy.table}"
            for job in peer.after_delete:
                if job.table is None and (job.handler, last_name(peer.table)) not in policy_jobs:
                    hint = f'add the job to the after_delete of {policy.name}, with table = "{peer.table}"'
                    yield False, f"{subject} get no {job.handler} job", hint
            if peer.archive_us is not None and policy.archive_us is None:
                is_overridden = last_name(peer.table) in map(last_name, policy.delete_unexpired)
                stops = peer.database == policy.database and not is_overridden
                hint = f"add archive to {policy.name}, or remove it from {peer.name}"
                yield stops, f"{subject} are not archived, although {peer.name} has an archive", hint


def _check_visibility(db: Connection, needs: Iterable[privileges.RequiredPrivilege]) -> None:
    for table in dict.fromkeys(need.table for need in needs):
        check_row_security(db, table)


def _refuse_blob_keys(db: Connection, rows: Rows) -> None:
    """Raise :class:`ConfigError` if a key or tenant is a BLOB, which SQLite allows in a column of any type."""
    if rows.graph.is_postgres:
        return
    columns = [("key", rows.conditions.table.c[name]) for name in rows.graph.key]
    columns += [("tenant", rows.conditions.tenant_column())] if rows.graph.tenant else []
    for option, column in columns:
        if db.scalar(sa.select(sa.exists().where(column >= b""))):  # BLOBs sort last, so an index finds them
            message = f"{column.table}.{column.name} contains BLOB values, which are not supported as a {option}"
            raise ConfigError(message, param=option, hint=f"set {option} to a column that contains text or numbers")


def _period_problems(catalog: SchemaCatalog, rows: Rows) -> Iterator[Problem]:
    """Report periods that are looked up by the wrong column, and the tenants whose own period is invalid."""
    if (periods := rows.policy.periods) and (path := rows.graph.tenant):
        origins = column_origins(
            catalog, (), path.links[-1].parent if path.links else rows.graph.root.table, path.column
        )
        table = catalog.canonical_name(periods.table)
        matching = [name for name in catalog.columns(table) if origins & column_origins(catalog, (), table, name)]
        if periods.column not in matching and (
            unique := [name for name in matching if catalog.is_unique(table, [name])]
        ):
            message = f"{table}.{periods.column} does not identify the tenant: another tenant's period could apply"
            yield True, message, f'in tenants, set column = "{unique[0]}"'
        for key in () if catalog.is_partitioned(table) else catalog.unique_keys(table):
            others = [name for name in key if name != periods.column]
            if not (catalog.is_unique(table, others) or catalog.is_unique(table, [periods.column])):
                message = f"{table} has a period per {' and '.join(key)}: a period for other data could apply"
                yield True, message, f"store this policy's periods in a table in which {periods.column} is unique"
    if (periods := rows.policy.periods) and (tenants := find_invalid_periods(catalog.db, rows.graph)):
        hint = (
            f'set {periods.table}.{periods.keep} to a number in the unit "{periods.unit}", or to NULL for the default; '
            "if 0 means forever, add forever = 0 to tenants; "
            "to convert text such as 720h, use a generated column"
        )
        yield False, describe_invalid_periods(tenants), hint


def _key_problems(catalog: SchemaCatalog, graph: Graph) -> Iterator[Problem]:
    """Report a key that does not identify one row."""
    db, swept_table = catalog.db, graph.policy.table
    if graph.is_postgres and (child_table := db.scalar(statement("heirs"), {"name": quote_table(swept_table)})):
        yield (
            True,
            f"rows of {child_table}, which inherits from {swept_table}, would be deleted too",
            "sweep each inheriting table with its own policy",
        )
    if not graph.unique:
        hint = "set key to the columns of a unique index; on a partitioned table, it includes the partition columns"
        yield True, f"{swept_table}.{', '.join(graph.key)} is not unique", hint
    for name in graph.nullable_key(catalog.not_null_columns(swept_table)):
        column = graph.table(swept_table).c[name]
        # SQLite allows NULL in a primary key, but applications do not store it there.
        if name not in catalog.primary_key(swept_table) or db.scalar(sa.select(sa.exists().where(column.is_(None)))):
            hint = f"set key to a unique key whose columns are NOT NULL, or make {name} NOT NULL"
            yield True, f"{swept_table}.{name} is in the key but can be NULL, and such rows could not be removed", hint


def _reference_notes(catalog: SchemaCatalog, graph: Graph) -> Iterator[Problem]:
    """Describe the effects of foreign keys, and of the policies of child tables."""
    for node in graph.nodes:
        if not node.declared:
            yield consequence(f"rows of {node.table} are deleted with {node.path[-1].parent} by ON DELETE CASCADE")
        if reasons := _child_keep_reasons(node):
            yield consequence(
                f"a row of {graph.root.table} stays while one of its rows in {node.table} {', or '.join(reasons)}",
                f'to delete those rows too, add "{node.table}" to the delete_unexpired of {graph.policy.name}',
            )
        for reference in node.references:
            name = f"{reference.link.table}.{', '.join(reference.link.columns)}"
            message, hint = f"a row of {node.table} stays while {name} refers to it", _unblock_hint(catalog, reference)
            if node.path and any(referrer.path for referrer in reference.unless) and not reference.is_hold:
                yield note(f"{message}, unless both are deleted with the same row of {graph.root.table}", hint)
            else:
                yield consequence(message, hint)
    for inherited in graph.inherited_holds:
        yield note(str(inherited))
    for link in graph.nullified:
        yield consequence(f"{link.table}.{', '.join(link.columns)} is reset when its row of {link.parent} is deleted")


def _child_keep_reasons(node: Node) -> list[str]:
    """Describe the children that keep their parent unless ``delete_unexpired`` lists their table."""
    policies = [retention.policy for retention in node.retentions]
    reasons = [f"has a missing or unexpired {policy.age} under policy {policy.name}" for policy in policies]
    if policies and all(policy.where for policy in policies) and not node.is_in_parent_table:
        reasons.append("matches no policy's where")
    if node.keeps_other_tenants:
        reasons.append("belongs to another tenant")
    return reasons


def _unblock_hint(catalog: SchemaCatalog, reference: Reference) -> str | None:
    """Suggest a schema or policy change that lets a sweep delete rows that another table still refers to."""
    link = reference.link
    if reference.is_hold:
        remedy = "use ON DELETE SET NULL" if link.enforced else "remove it from references"
        return f"{remedy}, so that a released hold no longer keeps its row"
    column = json.dumps(link.columns if link.columns[1:] else link.columns[0])
    child = f'table = "{link.table}", column = {column}'
    is_shared_key = (link.table, link.columns) == (link.parent, link.referred)
    if not is_shared_key and nullable_columns(catalog, link.table, link.columns):
        return (
            f'to clear the reference, add {{ {child}, action = "set_null" }} to the children of {link.parent}; '
            "without action, the referring rows are deleted"
        )
    if reference.unless or link.table == link.parent:
        return None
    return f"to delete both, add {{ {child} }} to the children of {link.parent}"


def _longer_period_problems(db: Connection, policy: RetentionPolicy) -> Iterator[Problem]:
    """Report policies that select some of the same table's rows in order to keep them for longer."""
    for peer in policy.peers if policy.deletes else ():
        if peer.where is None or not peer.deletes or peer.keep_us <= policy.keep_us or peer.database != policy.database:
            continue
        if peer.where not in (policy.where or "") and SchemaCatalog(db).overlap(peer.table, policy.table):
            is_certain = policy.where is None and policy.divide is None and peer.age == policy.age
            where = (f"({policy.where}) AND " if policy.where else "") + f"({peer.where}) IS NOT TRUE"
            message = f"{policy.name} {'would' if is_certain else 'may'} delete rows that {peer.name} keeps for longer"
            yield (
                is_certain,
                message,
                f"to exclude them from {policy.name}, set where = {json.dumps(where, ensure_ascii=False)}",
            )


def _rows_without_tenant(db: Connection, rows: Rows) -> Iterator[Problem]:
    if not rows.graph.may_lack_tenant or rows.policy.without_tenant is not None:
        return
    if count := rows.count_without_tenant(db, own_time(db) - rows.policy.keep_us):
        yield False, f"expired rows of {rows.policy.table} that have no tenant, and so stay: {count:,}", NO_TENANT_HINT


def _column_problems(db: Connection, policy: RetentionPolicy) -> Iterator[Problem]:
    schema, table = split_name(policy.table)
    for column in sa.inspect(db).get_columns(table, schema):
        if (
            column["name"] in (None if policy.sweeps_without_tenant else policy.tenant, policy.age)
            and column["nullable"]
        ):
            yield consequence(f"rows without {policy.table}.{column['name']} never expire")


def _release_problems(db: Connection, policy: RetentionPolicy) -> Iterator[Problem]:
    """Report values in the legal hold table's ``released`` column that cannot be parsed."""
    holds = policy.holds
    if holds is None or holds.released is None or db.dialect.name == "postgresql":
        return
    name = f"{holds.table}.{holds.released}"
    released = table_clause(holds.table, {holds.released: NullType()}).c[holds.released]
    if db.scalar(sa.select(sa.exists().where(sa.func.typeof(released) == "text", julian_day(released).is_(None)))):
        yield False, f"some holds never end: their {name} cannot be read", "store times in ISO 8601 format"


def _age_problems(db: Connection, policy: RetentionPolicy, all_rows: Rows | None) -> Iterator[Problem]:
    """Report times in the wrong format or unit, with which no row or every row would expire."""
    rows = table_clause(policy.table, dict.fromkeys(read_column_types(db, policy.table), NullType()))
    key = rows.c[policy.key_columns[-1]]
    age: ColumnElement[Any] = expression(policy.age) if policy.age_is_expression else rows.c[policy.age]
    has_time = age > 0 if policy.unit else age.is_not(None)
    newest = (
        sa.select(age.label("age")).select_from(rows).where(has_time).order_by(key.desc()).limit(SAMPLE_SIZE).subquery()
    )
    name, unit = f"{policy.table}.{policy.age}", policy.unit
    if db.dialect.name == "sqlite":  # SQLite columns accept any value
        is_readable = times.is_readable(newest.c.age, unit)
        count, readable_count = db.execute(sa.select(sa.func.count(), sa.func.count().filter(is_readable))).one()
        if readable_count < count or (all_rows is not None and all_rows.count_unreadable(db)):
            hint = (
                "remove unit, which applies only to numbers"
                if unit
                else 'store ISO 8601 text, or set unit = "s", "ms" or "us"'
            )
            yield (
                not readable_count,
                f"{'some' if readable_count else 'all'} rows never expire: their {name} cannot be read",
                "convert their times to the format of the other rows" if readable_count else hint,
            )
            if readable_count < count:
                return
    if unit:
        latest_age = db.scalar(sa.select(sa.func.max(newest.c.age)))
        if latest_age is not None and not 365 * DAY < latest_age * UNITS[unit] < 200 * 365 * DAY:
            era = "before 1971" if latest_age * UNITS[unit] <= 365 * DAY else "after 2160"
            yield (
                True,
                f"the newest {name} is from {era}, when read with unit {unit}",
                f"set unit to the one that the column uses: {', '.join(UNITS)}",
            )


def hidden_health(db: Connection, policy: RetentionPolicy) -> Iterator[Problem]:
    """Report statistics that the role cannot see. PostgreSQL hides them without raising an error."""
    needs_stats = policy.health.replica_lag_us or policy.health.vacuum
    access_query = sa.select(sa.func.pg_has_role("pg_read_all_stats", "USAGE"), sa.func.current_user())
    if needs_stats and db.dialect.name == "postgresql":
        has_access, role = db.execute(access_query).one()
        if not has_access:
            hint = f"GRANT pg_read_all_stats TO {role}"
            yield True, "health cannot be checked: standbys and vacuums are hidden from this role", hint


def _lock_timeout_problems(db: Connection, policy: RetentionPolicy) -> Iterator[Problem]:
    """Report a lock timeout so long that deadlock detection could abort the application's transaction."""
    if db.dialect.name == "postgresql":
        deadlock_timeout_ms = db.execute(statement("deadlock_timeout")).scalar_one()
        if policy.lock_timeout >= deadlock_timeout_ms:
            message = f"lock_timeout is not below the server's deadlock_timeout, {deadlock_timeout_ms} ms"
            yield (
                True,
                f"{message}: your transactions might fail in place of a batch",
                f'lock_timeout = "{deadlock_timeout_ms // 2}ms"',
            )
