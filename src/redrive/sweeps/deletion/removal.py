"""The part of a batch that applies the policy's action to its rows and their descendants."""

import hmac
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.errors import ConfigError
from redrive.sweeps.archives.archive import Archiver, copy_statements
from redrive.sweeps.catalog.graph import Node
from redrive.sweeps.catalog.references import read_cascades
from redrive.sweeps.catalog.unlinked_reads import require_references
from redrive.sweeps.database.archive_tables import are_installed, tables_for
from redrive.sweeps.database.tables import preserve_locks
from redrive.sweeps.deletion.orphans import ParentKeys, parent_key_statements, read_parent_keys
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.policies.scope import Key, Place, Scope
from redrive.sweeps.selection.locks import ChildrenChanged, LateRows
from redrive.sweeps.selection.rows import Asked, Rows, key_text, row_key
from redrive.sweeps.selection.target import second_transaction

MAX_RESTARTS: Final = 2
"""How often a batch starts again because children without a foreign key have arrived."""


class NotDone(Exception):
    """The policy's function did not remove all the rows that it was given."""


class RemovedRows(NamedTuple):
    """The rows removed by one batch."""

    chosen: int
    """The number of candidate rows."""
    last: Place | None
    """The position of the last candidate."""
    deleted: int
    ids: str
    """The HMAC of the removed keys."""
    children: int = 0
    """The number of descendant rows deleted."""
    due: int | None = None
    """The number of expired rows before the batch, including held ones, if known."""
    parents: ParentKeys | None = None
    """The values by which late rows could refer to the removed ones."""


def first_statement(rows: Rows, scope: Scope, size: int, secret: str = "") -> Asked:
    """Return the statement that selects a batch. For a simple policy on PostgreSQL, it also deletes the rows."""
    if not rows.graph.single_statement:
        return rows.lock_next_query(scope, limit=size)
    if not _is_one_statement(rows):
        return rows.next_positions_query(scope, limit=size)
    inner, outer = hmac_keys(secret)
    return rows.remove_next(scope, limit=size, inner=inner, outer=outer)


def _is_one_statement(rows: Rows) -> bool:
    """Return whether the first statement deletes the rows.

    An archive must first copy the references that it resets, and a second connection needs the keys to test them.
    """
    graph = rows.graph
    return graph.single_statement and not (graph.lacks_lock_privileges or (tables_for(rows.policy) and graph.nullified))


def removal_statements(db: Connection, rows: Rows, scope: Scope) -> Iterator[Asked]:
    """Yield the statements with which :func:`remove` handles related tables, with parameters that match no row."""
    graph, parameters = rows.graph, rows.key_parameters(scope, [])
    yield first_statement(rows, scope, 0)
    if graph.is_postgres and not graph.single_statement:
        yield from ((lock, parameters) for lock in rows.row_locks.initial)
    if graph.is_postgres and (graph.lacks_lock_privileges or not graph.single_statement):
        yield rows.removable_keys_query(scope, keys=[])
    if rows.policy.function is not None:
        return
    yield from parent_key_statements(rows, scope)
    copying = copy_statements(db, rows) if tables_for(rows.policy) else None
    if copying is not None:
        copying.refresh_columns(db)
        if graph.is_postgres:
            yield copying.table_locks, {}
    actions = [*((deletion, parameters) for deletion in rows.child_deletions), rows.remove(scope, keys=[])]
    for node, (action, values) in zip([*graph.deletion_order, graph.root], actions, strict=True):
        late_locks = rows.row_locks.late[node]
        yield from ((lock, values) for lock in (*late_locks.rows.values(), *late_locks.owners))
        yield from ((rows.reference_updates[referrer], values) for referrer in node.set_null)
        if copying is not None and (copying.copies(node) or node is graph.root):
            yield from copying.executions(node, action, values)
        else:
            yield action, values
        yield from ((checks[node], values) for checks in (rows.probes, rows.leftovers, rows.rechecks) if node in checks)


def remove(
    db: Connection, rows: Rows, policy: RetentionPolicy, scope: Scope, size: int, secret: str, sweep: str = ""
) -> RemovedRows:
    """Apply the policy's action to the next removable rows.

    With ``archive`` or ``after_delete``, also record them under the ID ``sweep``, which is then required.
    Raises :class:`ConfigError` if the deletion may have cascaded along a foreign key that is newer than ``rows``,
    or may harm an archive, and :class:`ChildrenChanged` if children keep arriving.
    """
    if tables_for(policy) and not sweep:
        raise ValueError("a policy with archive or after_delete needs the sweep's ID")
    # Before and after, because a restore can empty an archive meanwhile, and another sweep can fill it.
    require_references(db, rows.graph)
    removed = _remove(db, rows, policy, scope, size, secret, sweep)
    require_references(db, rows.graph)
    if removed.chosen and rows.graph.deleted_tables:  # the deletion's locks keep further keys from being added
        for table, _ in read_cascades(db, rows.graph.deleted_tables) - rows.graph.cascades:
            rows.outdated = True
            problem = f"{table} has a new foreign key, so the batch was rolled back"
            raise ConfigError(problem, param="cleanup", hint="the next attempt reads the schema again")
    if removed.chosen and rows.graph.assumes_no_archive and are_installed(db):
        rows.outdated = True
        problem = "an archive has been installed, so the batch was rolled back"
        raise ConfigError(problem, param="cleanup", hint="the next attempt reads the schema again")
    return removed


def _remove(
    db: Connection, rows: Rows, policy: RetentionPolicy, scope: Scope, size: int, secret: str, sweep: str
) -> RemovedRows:
    """Select and lock the next expired rows, recheck that they are removable, and apply the policy's action."""
    query = first_statement(rows, scope, size, secret)
    archiver = Archiver(db, rows, sweep, str(scope.tenant)) if tables_for(policy) else None
    if _is_one_statement(rows):
        return _remove_in_one_statement(db, query, scope, archiver)
    positions = db.execute(*query).all()
    if not positions:
        return RemovedRows(0, None, 0, "")
    keys, child_count = [row_key(position[1:]) for position in positions], 0
    if rows.graph.is_postgres and not rows.graph.single_statement:
        for lock in rows.row_locks.initial:
            rows.row_locks.acquire(db, lock, rows.key_parameters(scope, keys))
        keys = _fetch_keys(db, rows.removable_keys_query(scope, keys=keys))
    parents = read_parent_keys(db, rows, scope, keys) if keys else None
    if policy.function is not None and keys:
        require_references(db, rows.graph)  # a rollback would not undo the function's external effects
        with preserve_locks(db):
            policy.function(db, keys)
        if db.execute(*rows.expired_keys_query(scope, keys=keys)).first() is not None:
            raise NotDone
    elif keys:
        keys, child_count = _remove_with_children(db, rows, scope, keys, archiver)
        if archiver is not None:
            archiver.finish(len(keys))
        if not policy.deletes and keys:
            # One of the application's triggers can revert the change.
            reverted_keys = set(_fetch_keys(db, rows.expired_keys_query(scope, keys=keys)))
            keys = [key for key in keys if key not in reverted_keys]
    digest = keyed_digest(secret, keys)
    return RemovedRows(len(positions), list(positions[-1]), len(keys), digest, child_count, parents=parents)


def _remove_in_one_statement(db: Connection, query: Asked, scope: Scope, archiver: Archiver | None) -> RemovedRows:
    result = db.execute(*(query if archiver is None else archiver.with_copy(query, scope)))
    selected_count, last_position, count, keys_digest, expired_count = result.one()
    if archiver is not None:
        archiver.finish(count)
    return RemovedRows(selected_count, last_position, count, keys_digest or "", due=expired_count)


def _remove_with_children(
    db: Connection, rows: Rows, scope: Scope, keys: list[Key], archiver: Archiver | None
) -> tuple[list[Key], int]:
    """Remove locked rows with their descendants. Returns the removed keys and the number of descendants.

    If a row survives, because of a trigger or a new protected child, start again without it so it keeps its children.
    """
    graph = rows.graph
    if not (
        rows.child_deletions or graph.root.set_null or (archiver and graph.nullified) or graph.lacks_lock_privileges
    ):
        return _remove_roots(db, rows, scope, keys, archiver), 0
    restarts = 0
    while keys:
        try:
            with db.begin_nested() as savepoint:
                removed_keys, child_count = _try_removal(db, rows, scope, keys, archiver)
                if graph.lacks_lock_privileges and len(removed_keys) >= len(keys):
                    removed_keys = _retest_removed(db, rows, scope, keys)
                if len(removed_keys) >= len(keys):
                    return removed_keys, child_count
                savepoint.rollback()
            keys = removed_keys
        except ChildrenChanged:
            keys, restarts = _fetch_keys(db, rows.removable_keys_query(scope, keys=keys)), restarts + 1
            if keys and restarts > MAX_RESTARTS:
                raise
    return [], 0


def _retest_removed(db: Connection, rows: Rows, scope: Scope, keys: list[Key]) -> list[Key]:
    """Return those ``keys`` that were removable when their uncommitted removal had acquired all its row locks.

    Removing a row locks it without the UPDATE privilege, but hides it and its references from this transaction.
    Another connection still sees them, together with all that was committed while the removal waited.
    """
    with second_transaction(db, rows.policy) as other:
        return _fetch_keys(other, rows.removable_keys_query(scope, keys=keys))


def _try_removal(
    db: Connection, rows: Rows, scope: Scope, keys: list[Key], archiver: Archiver | None
) -> tuple[list[Key], int]:
    """Remove descendants and then ``keys``. If fewer keys are returned, the caller must roll back and try those."""
    parameters, child_count = rows.key_parameters(scope, keys), 0
    for node, deletion in zip(rows.graph.deletion_order, rows.child_deletions, strict=True):
        if node in rows.probes and not db.scalar(rows.probes[node], parameters):
            if archiver is not None:
                archiver.copy_originals(node, parameters)
            continue
        node_archiver = archiver if archiver is not None and archiver.copies(node) else None
        late_rows = _prepare_removal(db, rows, node, deletion, parameters, node_archiver)
        deleted_count = late_rows.change(node, partial(_delete_rows, db, node, deletion, parameters, node_archiver))
        if node in rows.leftovers and db.scalar(rows.leftovers[node], parameters):
            if len(free_keys := _fetch_keys(db, (rows.rechecks[node], parameters))) < len(keys):
                return free_keys, 0
            if node.can_gain_rows and node.must_leave_no_rows:
                raise ChildrenChanged(node, *node.children)
        child_count += deleted_count
    return _remove_roots(db, rows, scope, keys, archiver), child_count


def _remove_roots(db: Connection, rows: Rows, scope: Scope, keys: list[Key], archiver: Archiver | None) -> list[Key]:
    """Apply the policy's action to ``keys`` in the swept table, archiving if needed. Return the affected keys."""
    action, parameters = rows.remove(scope, keys=keys)
    _prepare_removal(db, rows, rows.graph.root, action, parameters, archiver)
    if archiver is None:
        return _fetch_keys(db, (action, parameters))
    return archiver.delete(rows.graph.root, action, parameters)


def _prepare_removal(
    db: Connection, rows: Rows, node: Node, action: Any, parameters: dict[str, Any], archiver: Archiver | None
) -> LateRows:
    """Lock a node's late rows, then copy and clear the references to its rows."""
    late_rows = LateRows(db, rows.row_locks, node, parameters)
    if archiver is not None:
        archiver.prepare(node, action, parameters)
    for referrer in node.set_null:
        late_rows.change(referrer, partial(_clear_references, db, rows.reference_updates[referrer], parameters))
    return late_rows


def _clear_references(db: Connection, update: Any, parameters: dict[str, Any]) -> int:
    return db.execute(update, parameters).rowcount


def _delete_rows(
    db: Connection, node: Node, deletion: Any, parameters: dict[str, Any], archiver: Archiver | None
) -> int:
    if archiver is not None:
        return len(archiver.delete(node, deletion, parameters))
    if db.dialect.name == "postgresql":
        return db.execute(deletion, parameters).rowcount
    # SQLite's row count omits the rows that a cascade within the table reaches first.
    count_query = sa.select(sa.func.count()).select_from(deletion.table).where(deletion.whereclause)
    row_count: int = db.execute(count_query, parameters).scalar_one()
    db.execute(deletion, parameters)
    return row_count


def _fetch_keys(db: Connection, query: Asked) -> list[Key]:
    return [row_key(row) for row in db.execute(*query).all()]


def keyed_digest(secret: str, keys: Sequence[Key]) -> str:
    """Return the HMAC-SHA-256 of the removed keys. A plain hash would reveal keys that can be guessed."""
    return hmac.digest(secret.encode(), ",".join(sorted(map(key_text, keys))).encode(), "sha256").hex()


def hmac_keys(secret: str) -> tuple[bytes, bytes]:
    """Return the inner and outer padded keys of RFC 2104, because PostgreSQL has SHA-256 but no built-in HMAC."""
    block = secret.encode().ljust(64, b"\0")
    return bytes(byte ^ 0x36 for byte in block), bytes(byte ^ 0x5C for byte in block)
