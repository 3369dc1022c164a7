"""Install, upgrade and uninstall redrive in a swept database.

Each operation is planned as a list of statements, which is then printed or executed in one transaction.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

import sqlalchemy as sa
from sqlalchemy import Connection
from sqlalchemy.schema import CreateIndex, CreateTable

from redrive.errors import ConfigError, Conflict
from redrive.ledger.postgres.backups import describe_guard_schema, keeping_backup_roles
from redrive.sweeps.archive_storage.archive_format import live_columns
from redrive.sweeps.catalog.graph import Graph
from redrive.sweeps.catalog.policy_records import PolicyRecord, blank_policy, write_record
from redrive.sweeps.catalog.recorded_references import unrecorded_references, withdrawn_references
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.catalog.schema import build_graph, guarded_tables
from redrive.sweeps.catalog.table_resolution import record_of
from redrive.sweeps.checks import replication
from redrive.sweeps.checks.privileges import RequiredPrivilege, find_missing_privileges
from redrive.sweeps.database import archive_tables
from redrive.sweeps.database.archive_tables import ARCHIVE, ARCHIVE_PART, OUTBOX
from redrive.sweeps.database.ddl import FUNCTIONS, LEGACY_FUNCTION, Ddl
from redrive.sweeps.database.tables import (
    GUARD,
    HOLD_CHANGE,
    HOLD_SOURCE,
    PARTITION,
    POLICY,
    RECEIPT,
    SWEEP,
    compose,
    dialect_of,
    statement,
)
from redrive.sweeps.legal_holds.hold_history import with_earlier_links
from redrive.sweeps.legal_holds.hold_sources import (
    depends_on_unrecorded_links,
    describe_links,
    lost_links_among,
    record_new_links,
    record_policies,
)
from redrive.sweeps.policies.policy import Holds, RetentionPolicy
from redrive.sweeps.setup.archive_ddl import OBJECT_NAMES, ArchiveDdl
from redrive.sweeps.setup.triggers import TriggerChanges

_INSTALL_LOCK_KEY: Final = 0x72656472_73776565
"""The advisory lock that serialises installations."""
_REQUIRED_TABLES: Final = (SWEEP, PARTITION, RECEIPT, HOLD_CHANGE, GUARD, POLICY)


@dataclass(frozen=True, slots=True)
class SchemaChange:
    """The statements that install or uninstall redrive in one database."""

    statements: Sequence[str]
    publications: Sequence[str] = ()
    """The publications whose subscribers must apply the statements first."""
    unguarded: Sequence[str] = ()
    """The tables that lose a guard because no policy needs it."""
    kept: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The tables whose guard stays only for policies that this application does not define, by policy."""
    retired: Sequence[str] = ()
    """A description of each hold source that stops protecting rows."""
    forgotten: Collection[str] = ()
    """The policies to forget that had a retired hold source or a guard."""
    dump_warning: str | None = None
    """The form of ``pg_dump`` that stops working, if the change adds the first guard."""
    ended_references: Sequence[str] = ()
    """The references that the policies to forget no longer declare."""

    def apply(self, db: Connection, *, allow_published: bool = False) -> None:
        """Execute the statements. Raises :class:`ConfigError` if that could stop logical replication."""
        if self.publications and not allow_published:
            raise ConfigError(
                f"publication {', '.join(self.publications)} includes the redrive_* tables,"
                " so creating or changing them would stop its subscribers",
                param="cleanup",
                hint=replication.FIX,
            )
        for sql in self.statements:
            db.exec_driver_sql(sql, execution_options={"no_parameters": True})


def lock_installation(db: Connection) -> None:
    """Block other installations until the transaction ends. Call this before planning a change in order to apply it."""
    if dialect_of(db) == "postgres":
        db.execute(sa.select(sa.func.pg_advisory_xact_lock(_INSTALL_LOCK_KEY)))


def plan_install(db: Connection, policies: Sequence[RetentionPolicy], forget: Collection[str] = ()) -> SchemaChange:
    """Plan the tables and legal hold triggers (guards) that ``policies`` need, and the removal of unused ones.

    ``forget`` names deleted or edited policies, whose former hold sources and references are retired. Any other policy
    that is not in ``policies`` keeps its guards, because it may belong to another application. No guard is removed
    while a policy does not fit the schema.
    """
    ddl = Ddl(db)
    triggers = TriggerChanges(db, ddl)
    catalog = SchemaCatalog(db, forget)
    guards, graphs, unresolved = {}, [], set()
    for policy in policies:
        try:
            graphs.append(build_graph(catalog, policy))
            guards[policy.name] = graphs[-1].guards
            keeps_archives = policy.archive_us is not None and not forget
            if keeps_archives and lost_links_among(catalog, graphs[-1], with_earlier_links(catalog, [policy])):
                unresolved.add(policy.name)  # its archives still need the guards of the recorded holds
        except ConfigError:
            guards[policy.name] = guarded_tables(db, policy)
            unresolved.add(policy.name)
    trigger_users = triggers.other_users(known=() if unresolved else [*guards, *forget])
    required_triggers = triggers.require(
        (holds for policy_guards in guards.values() for holds in policy_guards), {*guards, *forget} - unresolved
    )
    for name, policy_guards in guards.items():
        for trigger in (trigger for holds in policy_guards for trigger in required_triggers[holds]):
            trigger_users.setdefault(trigger, set()).add(name)
    unused_triggers = [] if unresolved else [trigger for trigger, names in trigger_users.items() if not names]
    triggers.remove(unused_triggers)

    has_archive = ddl.exists(ARCHIVE) or any(map(archive_tables.tables_for, policies))
    statements, publications = _plan_statements(db, ddl, required_triggers, triggers, graphs if has_archive else None)
    foreign_triggers = {trigger: names for trigger, names in trigger_users.items() if names.isdisjoint(guards)}
    kept_guards = {
        name: sorted({trigger.table for trigger, names in foreign_triggers.items() if name in names})
        for name in sorted(set().union(*foreign_triggers.values()))
    }
    unguarded = sorted({trigger.table for trigger in unused_triggers})
    statements += triggers.record(trigger_users)
    adopted = _unrecorded_archives(catalog, set(forget) - set(guards))
    record_statements, retired_links = record_policies(catalog, ddl, policies, graphs, forget)
    statements += [*record_statements, *(sql for record in adopted for sql in write_record(ddl, record, None))]
    statements += _drop_obsolete_objects(db, ddl)
    forgotten = triggers.recorded_policies().difference(guards) & set(forget)
    forgotten |= {record.policy.name for record in adopted} | set(retired_links)
    ended_references = [entry for entry in withdrawn_references(catalog, policies) if entry[0] in forget]
    forgotten |= {name for name, _ in ended_references}
    is_first_guard = bool(required_triggers) and not triggers.installed
    return SchemaChange(
        statements=statements,
        publications=publications,
        unguarded=unguarded,
        kept=kept_guards,
        retired=describe_links(link for links in retired_links.values() for link in links),
        forgotten=forgotten,
        ended_references=sorted({str(reference) for _, reference in ended_references}),
        dump_warning=describe_guard_schema(ddl.schema) if is_first_guard and ddl.is_separate else None,
    )


def extend_record(db: Connection, policy: RetentionPolicy) -> bool:
    """Record the hold links that have appeared since a policy's installation, if the role may.

    Returns whether the record now has every link that keeps the policy from removing held rows.
    """
    lock_installation(db)
    catalog = SchemaCatalog(db)
    graph = build_graph(catalog, policy)
    if find_missing_privileges(
        db, [RequiredPrivilege(POLICY.name, "UPDATE" if record_of(catalog, policy) else "INSERT", "")]
    ):
        return not (depends_on_unrecorded_links(catalog, graph) or unrecorded_references(catalog, policy))
    SchemaChange(record_new_links(catalog, Ddl(db), graph)).apply(db)
    return True


def _unrecorded_archives(catalog: SchemaCatalog, policies: set[str]) -> list[PolicyRecord]:
    """Return records without holds for forgotten policies that have none, so that dropped tables' archives expire."""
    names = policies - set(catalog.policy_records)
    if not names or not archive_tables.are_installed(catalog.db):
        return []
    tables = sa.select(ARCHIVE.c.policy, ARCHIVE.c.swept_table).where(ARCHIVE.c.policy.in_(names)).distinct()
    return [PolicyRecord(blank_policy(row.policy, row.swept_table)) for row in catalog.db.execute(tables)]


def _drop_obsolete_objects(db: Connection, ddl: Ddl) -> list[str]:
    """Return the statements that drop the objects of earlier releases. They must follow the new policy records."""
    statements = list(db.scalars(statement("drop_obsolete_objects", dialect_of(db))))
    if dialect_of(db) == "sqlite" and "due_at" in live_columns(db, ARCHIVE.name):
        columns = ", ".join(column.name for column in ARCHIVE.c)
        statements += ddl.render_script("rebuild_archive", columns=columns, create=ddl.render(CreateTable(ARCHIVE)))
        statements += sorted(ddl.render(CreateIndex(index)) for index in ARCHIVE.indexes)
    return statements


def _plan_statements(
    db: Connection,
    ddl: Ddl,
    guards: Iterable[Holds],
    triggers: TriggerChanges,
    archive_graphs: Collection[Graph] | None,
) -> tuple[list[str], list[str]]:
    """Return the statements of an installation, and the publications that its table changes affect.

    With ``archive_graphs``, they include the archive and the indexes that those policies need in it.
    """
    create, upgrade = list(ddl.create_tables(_REQUIRED_TABLES)), ddl.upgrade_hold_change()
    indexes = list(ddl.create_indexes(_REQUIRED_TABLES))
    if archive_graphs is not None:
        archive = ArchiveDdl(db, ddl)
        create += archive.create_tables()
        indexes += archive.create_indexes(archive_graphs)
    new_objects = [*ddl.create_schema(), *create, *indexes]
    statements = [
        *(keeping_backup_roles(new_objects) if new_objects and ddl.schema else new_objects),
        *(sql for holds in guards for sql in ddl.count_holds(holds)),  # scans the hold tables before they are locked
        *ddl.create_functions(),
        *triggers.statements(),
        *upgrade,  # last, because writers also lock a hold table before the counter table
    ]
    return statements, replication.publications(db, ddl.schema) if create or upgrade else []


def plan_uninstall(db: Connection) -> SchemaChange:
    """Plan the removal of redrive's triggers, functions, tables and schema."""
    ddl = Ddl(db)
    triggers = TriggerChanges(db, ddl)
    triggers.remove(triggers.installed)
    tables = [*_REQUIRED_TABLES, HOLD_SOURCE]
    functions = map(ddl.installed_function, FUNCTIONS)
    statements = [
        *triggers.statements(),
        *(compose("drop_function", function=function.name) for function in functions if function),
        *ArchiveDdl(db, ddl).drop(),
        *(compose("drop_table", table=ddl.name(table)) for table in tables if ddl.exists(table)),
    ]
    contents = {
        "schema": ddl.separate_schema,
        "names": [*(table.name for table in tables), *OBJECT_NAMES, *FUNCTIONS, LEGACY_FUNCTION],
    }
    if ddl.separate_schema and db.scalar(statement("schema_is_removable"), contents):
        statements.append(compose("drop_schema", schema=ddl.separate_schema))
    return SchemaChange(statements, unguarded=sorted({trigger.table for trigger in triggers.installed}))


def stop_sweeps(db: Connection) -> None:
    """Wait for running batches, and block new batches and sweeps until the transaction ends."""
    ddl = Ddl(db)
    for table in (PARTITION, SWEEP):
        if ddl.schema and ddl.exists(table):
            db.execute(sa.text(f"LOCK TABLE {table.name} IN EXCLUSIVE MODE"))


def check_unused(db: Connection, policies: Collection[str]) -> None:
    """Raise :class:`Conflict` if uninstalling would lose unfinished work, or affect a policy not in ``policies``."""
    if reasons := list(_reasons_in_use(db, policies)):
        raise Conflict(
            f"redrive is still in use in the swept database: {'; '.join(reasons)}",
            param="force",
            hint="finish or cancel the sweeps, wait for the archive to expire, and remove the guard of a deleted policy"
            " with `redrive sweep install --forget POLICY`, which ends its legal holds; or pass --force, which"
            " permanently deletes all archived rows, including those under legal hold",
        )


def _reasons_in_use(db: Connection, policies: Collection[str]) -> Iterator[str]:
    """Yield the reasons not to uninstall: unfinished sweeps, stored data, or another application's triggers."""
    ddl = Ddl(db)
    if ddl.exists(SWEEP) and ddl.exists(PARTITION):
        has_work = sa.exists().where(PARTITION.c.sweep == SWEEP.c.sweep, PARTITION.c.result.is_(None))
        unfinished = SWEEP.c.cancelled_at.is_(None), SWEEP.c.admitted_at.is_(None) | has_work
        for sweep in db.scalars(sa.select(SWEEP.c.sweep).where(*unfinished).order_by(SWEEP.c.sweep).limit(3)):
            yield f"sweep {sweep} is unfinished"
    for name, contents in ((ARCHIVE_PART.name, "archived rows"), (OUTBOX.name, "pending jobs")):
        if sa.inspect(db).has_table(name) and db.scalar(sa.select(sa.exists().select_from(sa.table(name)))):
            yield f"{name} contains {contents}"
    for policy in sorted(TriggerChanges(db, ddl).recorded_policies().difference(policies)):
        yield f"policy {policy}, which this application does not define, has a guard"
