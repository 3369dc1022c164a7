"""Find the archives that workers will not erase, for ``sweep check`` and ``doctor``."""

import shlex
from collections.abc import Iterator

import sqlalchemy as sa

from redrive.errors import ConfigError, RedriveError
from redrive.sweeps.archive_storage.archive_store import check_upgraded
from redrive.sweeps.archives.archive_graphs import way_out
from redrive.sweeps.archives.erasure import Eraser
from redrive.sweeps.archives.known_policies import KnownPolicies
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.checks.check import PolicyFinding
from redrive.sweeps.checks.privileges import RequiredPrivilege, find_missing_privileges
from redrive.sweeps.database.archive_tables import ARCHIVE, are_installed
from redrive.sweeps.selection.target import SweptDatabase, SweptDatabaseError, translate_errors


def find_stranded_archives(known: KnownPolicies) -> Iterator[PolicyFinding]:
    """Yield an error for each removed policy's unreachable database, and each archive whose holds are unreadable."""
    targets, errors = known.connect()
    for name, message in errors.items():
        if name not in known.configured:
            hint = (
                f"define [cleanup.{name}] with its database and enabled = false; if this ledger is a copy, or the"
                f" database has no archives, end its holds with: redrive sweep install --forget {shlex.quote(name)}"
            )
            yield PolicyFinding(name, True, f"archives may never be erased: {message}", hint)
    own_policies = {*known.configured, *known.removed()}
    for target in targets:
        yield from _check_database(known, target, own_policies)


def _check_database(known: KnownPolicies, target: SweptDatabase, own_policies: set[str]) -> Iterator[PolicyFinding]:
    """Evaluate the holds of the oldest batch of each policy and table."""
    totals = sa.func.min(ARCHIVE.c.number).label("oldest"), sa.func.sum(ARCHIVE.c.records).label("records")
    query = sa.select(ARCHIVE.c.policy, *totals).where(ARCHIVE.c.records > 0)
    with translate_errors(), target.read_transaction() as db:
        if not are_installed(db) or find_missing_privileges(db, [RequiredPrivilege(ARCHIVE.name, "SELECT", "")]):
            return
        archives = db.execute(query.group_by(ARCHIVE.c.policy, ARCHIVE.c.swept_table)).all()
        recorded = SchemaCatalog(db).policy_records
    eraser = Eraser(known, target)
    for archive in archives:
        name, subject = archive.policy, f"{archive.records:,} archived records of {archive.policy}"
        if name not in own_policies:
            # A recorded policy was installed by another application, whose workers erase its archives.
            message = f"{subject} are not erased by this application, which does not know that policy"
            yield PolicyFinding(name, name not in recorded, message, way_out(name))
            continue
        try:
            with translate_errors(), target.read_transaction(snapshot=True) as db:
                check_upgraded(db)
                for header in db.execute(sa.select(ARCHIVE).where(ARCHIVE.c.number == archive.oldest)).all():
                    eraser.held_records(db, header)
        except RedriveError as exc:
            can_follow_hint = name in known.configured or (isinstance(exc, ConfigError) and exc.param == "not_holds")
            has_fix = exc.hint and can_follow_hint and not isinstance(exc, SweptDatabaseError)
            yield PolicyFinding(
                name, True, f"{subject} cannot be erased: {exc.message}", exc.hint if has_fix else way_out(name)
            )
