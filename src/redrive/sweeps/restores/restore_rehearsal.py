"""Predict and try a restore for ``redrive sweep check``."""

from collections.abc import Iterator

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.sweeps.archive_storage.archive_format import Layout
from redrive.sweeps.catalog.graph import Graph
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.catalog.triggers import ApplicationTriggers, RestoreTrigger
from redrive.sweeps.checks.privileges import RequiredPrivilege
from redrive.sweeps.database.archive_tables import ARCHIVE
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.restores.restore import Restore, RestoreReport
from redrive.sweeps.restores.restore_options import RestoreOptions
from redrive.sweeps.restores.restore_schema import LiveSchema


def rehearse_restore(db: Connection, policy: RetentionPolicy, sweep: str) -> RestoreReport:
    """Restore a sweep and compare its rows with the archive, in a transaction that the caller rolls back.

    The application's triggers fire.
    """
    restore = Restore(
        db,
        policy,
        sweep,
        None,
        RestoreOptions(triggers="fire"),
        preview=False,
    )
    batches = sa.select(ARCHIVE.c.id).where(ARCHIVE.c.sweep == sweep).order_by(ARCHIVE.c.number.desc())
    return restore.report(restore.restore_batch(db, archive) for archive in db.scalars(batches).all())


def restore_privileges(db: Connection, graph: Graph) -> Iterator[RequiredPrivilege]:
    """Return the privileges on the application's tables that a restore of a policy's sweeps needs."""
    return _expected_schema(db, graph).privileges()


def restore_triggers(db: Connection, graph: Graph) -> list[RestoreTrigger]:
    """Return the triggers and rules that a restore of a policy's sweeps would fire. Reads only the catalog."""
    schema = _expected_schema(db, graph)
    return list(ApplicationTriggers(db, schema.writes(schema.layouts)).fired)


def _expected_schema(db: Connection, graph: Graph) -> LiveSchema:
    """Read the definitions of the tables that a sweep would archive."""
    catalog, layouts = SchemaCatalog(db), []
    for node in graph.nodes:
        link = list(node.path[-1].columns if node.path else ())
        layouts.append(Layout(table=node.table, columns=list(graph.types[node.table]), types=[], record=[], link=link))
    for reset in graph.nullified:
        link, key = list(reset.columns), list(catalog.primary_key(reset.table))
        layouts.append(Layout(table=reset.table, columns=key + link, types=[], record=[], link=link, row_key=key))
    return LiveSchema(catalog, graph.policy, layouts, RestoreOptions())
