"""Follow the samples of live rows that earlier releases stored with each batch, and delete them.

A sampled row that has another tenant by now suggests a rename or merger. That is a guess, so the batch keeps its
tenant, and only comes under the other tenant's holds and pauses too. Until then, every tenant's holds apply to it.
"""

import logging
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from itertools import batched
from typing import Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.errors import ConfigError, RedriveError
from redrive.sweeps.archive_storage.archive_format import RecordKey, lossless_text
from redrive.sweeps.archive_storage.archive_index import ArchiveIndex, text_key
from redrive.sweeps.archive_storage.archive_store import cells_as_json, check_upgraded, read_parts
from redrive.sweeps.archives.archive_holds import reachable
from redrive.sweeps.catalog.policy_records import blank_policy
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.catalog.schema import build_graph
from redrive.sweeps.catalog.table_resolution import follow_tables
from redrive.sweeps.database.archive_tables import ARCHIVE, ARCHIVE_PART, ARCHIVE_ROW
from redrive.sweeps.database.archive_values import load_row
from redrive.sweeps.database.columns import read
from redrive.sweeps.database.tables import ROWS_PER_FETCH
from redrive.sweeps.policies.scope import Scope
from redrive.sweeps.selection.rows import Rows, row_key
from redrive.sweeps.selection.target import LONG_LOCK_TIMEOUT_MS, LONG_TIMEOUT_MS, SweptDatabase, translate_errors

_SUFFIX: Final = "/sample"
"""Added to a batch's ID to name its sample."""
_IS_PENDING: Final = sa.and_(ARCHIVE.c.records > 0, ARCHIVE.c.linked_tenants.is_(None))
_log = logging.getLogger("redrive.cleanup")


def migrate_samples(target: SweptDatabase) -> None:
    """Convert the batches of each policy and table in a transaction. Those that fail are tried again next time."""
    with target.read_transaction() as db:
        if not check_upgraded(db):
            return
        sources = db.execute(sa.select(*ARCHIVE.c["policy", "swept_table"]).where(_IS_PENDING).distinct()).all()
    for policy, table in sources:
        try:
            with (
                translate_errors(),
                target.write_transaction(lock_ms=LONG_LOCK_TIMEOUT_MS, statement_ms=LONG_TIMEOUT_MS) as db,
            ):
                _migrate(db, policy, table)
        except RedriveError as exc:
            _log.warning("every tenant's holds apply to earlier archives of %s: %s", policy, exc.message)
    with target.read_transaction() as db:
        is_needed = sa.exists().where(ARCHIVE.c.id == sa.func.replace(ARCHIVE_PART.c.archive, _SUFFIX, ""), _IS_PENDING)
        is_obsolete = ARCHIVE_PART.c.archive.endswith(_SUFFIX), ~is_needed
        obsolete_ids = db.scalars(sa.select(ARCHIVE_PART.c.id).where(*is_obsolete)).all()
    for ids in batched(obsolete_ids, ROWS_PER_FETCH, strict=False):
        with target.write_transaction(lock_ms=LONG_LOCK_TIMEOUT_MS, statement_ms=LONG_TIMEOUT_MS) as db:
            if db.execute(sa.delete(ARCHIVE_ROW).where(ARCHIVE_ROW.c.part.in_(ids))).rowcount:  # unless they are hidden
                db.execute(sa.delete(ARCHIVE_PART).where(ARCHIVE_PART.c.id.in_(ids)))


def _migrate(db: Connection, policy: str, table: str) -> None:
    is_pending = sa.and_(_IS_PENDING, ARCHIVE.c.policy == policy, ARCHIVE.c.swept_table == table)
    later_tenants = defaultdict[str, set[str]](set)
    for tenant, later_tenant in _follow_samples(db, policy, table, is_pending):
        if later_tenant != tenant:
            later_tenants[tenant].add(later_tenant)
    for tenant in later_tenants:
        linked = sorted(reachable([tenant], later_tenants) - {tenant})
        db.execute(sa.update(ARCHIVE).where(is_pending, ARCHIVE.c.tenant == tenant).values(linked_tenants=linked))
        _log.warning(
            "the holds of %s also apply to the %s archives of tenant %s, whose rows seem to have moved there;"
            " if it was renamed or merged, record that with: redrive sweep move-tenant OLD NEW",
            *(", ".join(linked), policy, tenant),
        )
    db.execute(sa.update(ARCHIVE).where(is_pending).values(linked_tenants=[]))


def _follow_samples(
    db: Connection, policy: str, table: str, is_pending: sa.ColumnElement[bool]
) -> Iterator[tuple[str, str]]:
    """Pair the tenants of some batches with those that their sampled rows have now, or had when they were archived."""
    is_sample = is_pending, ARCHIVE_PART.c.archive == ARCHIVE.c.id + _SUFFIX
    layouts = sa.select(ARCHIVE_PART.c.layout, sa.func.min(ARCHIVE_PART.c.id)).where(*is_sample)
    for layout, part_id in db.execute(layouts.group_by(ARCHIVE_PART.c.layout)).all():
        (part,) = read_parts(db, ARCHIVE_PART.c.id == part_id)
        stored_key = part.layout.row_key or []
        rows, index = _live_rows(db, policy, part.current_table or table, stored_key), ArchiveIndex()
        first = 1 if rows.graph.is_postgres else 0
        keys = cells_as_json(db, [str(first + position) for position in range(len(stored_key))])
        in_layout = ARCHIVE_ROW.c.part == ARCHIVE_PART.c.id, ARCHIVE_PART.c.layout == layout
        samples = db.execute(sa.select(keys, ARCHIVE.c.tenant).where(*is_sample, *in_layout).distinct()).all()
        columns = [rows.conditions.table.c[name] for name in (*rows.graph.key, rows.conditions.tenant_column().name)]
        for page in batched(samples, ROWS_PER_FETCH, strict=False):
            sampled: list[tuple[RecordKey, str]] = [(tuple(load_row(text)), tenant) for text, tenant in page]
            page_keys = [key for key, _ in sampled if None not in key]  # an erasure has cleared the others
            found = defaultdict[tuple[str, ...], set[str]](set)
            parameters = rows.parameters(Scope("", 0), list(map(row_key, page_keys)))
            with lossless_text(db):
                for *key, tenant in db.execute(sa.select(*map(read, columns)).where(rows.matches_keys), parameters):
                    found[text_key(key)].update(() if tenant is None else [str(tenant)])
            for location in index.locate(db, rows.graph.root.table, stored_key, page_keys):
                found[location.key].add(location.batch.tenant)
            yield from ((tenant, later) for key, tenant in sampled for later in found[text_key(key)])


def _live_rows(db: Connection, name: str, table: str, key: list[str]) -> Rows:
    """Return the statements for a sampled table, with the tenant column that its policy was installed with."""
    catalog = SchemaCatalog(db)
    for record in catalog.policy_records.get(name, ()):
        policy = follow_tables(catalog, record.policy)
        if isinstance(policy.tenant, str) and catalog.has_table(table) and catalog.overlap(policy.table, table):
            options = {option: getattr(policy, option) for option in ("tenant", "age", "unit")}
            policy = replace(blank_policy(name, policy.table), key=tuple(key), **options)
            return Rows(policy, build_graph(catalog, policy))
    raise ConfigError(f"the tenants of the sampled rows of {table} cannot be read")
