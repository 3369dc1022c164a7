"""Run installations and uninstallations across the swept databases of an application."""

import logging
from collections.abc import Callable, Collection, Iterable, Sequence
from functools import partial

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.process.dry_run import describe_change
from redrive.sweeps.archives.archive_access import protect_archive
from redrive.sweeps.archives.archive_migration import migrate_next
from redrive.sweeps.archives.sample_migration import migrate_samples
from redrive.sweeps.catalog.policy_records import blank_policy
from redrive.sweeps.database.tables import dialect_of, statement
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.selection.target import SweptDatabase, SweptDatabaseError, SweptDatabases
from redrive.sweeps.setup import backups, installation
from redrive.sweeps.setup.installation import SchemaChange

_log = logging.getLogger("redrive.cleanup")


class Lifecycle:
    """The databases of ``policies``, or only ``database`` (a URL or ``env:NAME``) if it is set.

    ``also`` adds the databases of removed policies. Without any database, removal applies to the ledger's database.
    """

    def __init__(
        self,
        targets: SweptDatabases,
        policies: Iterable[RetentionPolicy],
        database: str | None = None,
        also: Iterable[SweptDatabase] = (),
    ) -> None:
        """Group the cleanup policies by database. ``database``, a URL or ``env:NAME``, selects only that database."""
        self._databases: dict[SweptDatabase, list[RetentionPolicy]] = {target: [] for target in also}
        self._databases |= targets.group(policies)
        self._targets = targets
        self._database = database
        if database is not None:
            target = self._default_target()
            self._databases = {target: self._databases.get(target, [])}

    def install(
        self, forget: Collection[str], audit: Callable[[Sequence[str]], object], *, allow_published: bool
    ) -> list[str]:
        """Install in each database in its own transaction, and return the names of their policies.

        ``audit`` receives the hold sources that are about to be retired. It runs outside the transaction, because the
        ledger may be the same SQLite file.
        """
        changes: dict[SweptDatabase, SchemaChange] = {}
        messages: dict[SweptDatabase, list[str]] = {}

        def install(target: SweptDatabase, policies: Sequence[RetentionPolicy], db: Connection) -> None:
            if dialect_of(db) == "postgres":
                db.execute(statement("lift_transaction_timeout"))
            installation.lock_installation(db)
            changes[target] = installation.plan_install(db, policies, forget)
            with backups.collect_messages(db) as messages[target]:
                _apply(db, changes[target], allow_published=allow_published)

        for target, policies in self._selected_targets(or_default=bool(forget)):
            if forget:
                with target.read_transaction() as db:
                    retired = installation.plan_install(db, policies, forget).retired
                if retired:
                    audit(retired)
            target.write_with_retries(partial(install, target, policies))
            if changes[target].statements:  # a role that dumps everything but the ledger may need the new tables
                messages[target] += map("; ".join, backups.find_locked_out_roles(target))
            _log_effects(changes[target], messages[target])
        _warn_if_unmatched(forget, changes.values())
        for target in changes:
            protect_archive(target)
            while migrate_next(target):
                pass
            migrate_samples(target)
        return sorted(policy.name for policies in self._databases.values() for policy in policies)

    def install_sql(self, forget: Collection[str]) -> str:
        """Return the script that :meth:`install` would run."""
        changes: list[SchemaChange] = []

        def plan(db: Connection, policies: Sequence[RetentionPolicy]) -> SchemaChange:
            changes.append(installation.plan_install(db, policies, forget))
            return changes[-1]

        script = self._build_script(plan, or_default=bool(forget))
        describe_change(*(f"end a legal hold source: {source}" for change in changes for source in change.retired))
        describe_change(
            *(f"end a declared reference: {link}" for change in changes for link in change.ended_references)
        )
        _warn_if_unmatched(forget, changes)
        return script

    def uninstall(self, audit: Callable[[], object], *, force: bool) -> bool:
        """Uninstall from each database, and return whether anything was installed.

        ``audit`` is called after every database has been checked, and before the first is changed.
        """

        def uninstall(policies: Sequence[RetentionPolicy], db: Connection) -> None:
            installation.lock_installation(db)
            installation.stop_sweeps(db)
            _apply(db, _plan_uninstall(db, policies, force=force))

        if not self.uninstall_sql(force=force):
            return False
        audit()
        for target, policies in self._selected_targets(or_default=True):
            target.write_with_retries(partial(uninstall, policies))
        return True

    def uninstall_sql(self, *, force: bool) -> str:
        """Return the script that :meth:`uninstall` would run."""
        return self._build_script(partial(_plan_uninstall, force=force), or_default=True)

    def _default_target(self) -> SweptDatabase:
        """Return the explicitly selected database, or else the ledger's. The blank policy only carries that choice."""
        return self._targets.for_policy(blank_policy("", database=self._database))

    def _selected_targets(self, *, or_default: bool) -> list[tuple[SweptDatabase, list[RetentionPolicy]]]:
        return list(self._databases.items()) or ([(self._default_target(), [])] if or_default else [])

    def _build_script(
        self, plan: Callable[[Connection, Sequence[RetentionPolicy]], SchemaChange], *, or_default: bool
    ) -> str:
        sections = []
        for target, policies in self._selected_targets(or_default=or_default):
            with target.read_transaction() as db:
                change = plan(db, policies)
            if not change.statements:
                continue
            comments = ["Run these statements in one transaction."]
            if policies:
                comments.append(f"They are for the database of: {', '.join(policy.name for policy in policies)}.")
            if change.publications:
                comments.append(f"Run them on every subscriber of {', '.join(change.publications)} first.")
            if change.dump_warning:
                comments.append(f"Warning: {change.dump_warning}")
            comments += [f"They end a legal hold source: {source}" for source in change.retired]
            comments += [f"They end a declared reference: {reference}" for reference in change.ended_references]
            header = "".join(f"-- {line}\n" for comment in comments for line in comment.splitlines())
            sections.append(header + "".join(f"\n{sql};\n" for sql in change.statements))
        return "\n".join(sections)


def _apply(db: Connection, change: SchemaChange, *, allow_published: bool = False) -> None:
    """Apply a change. Raises :class:`SweptDatabaseError` if the role may not make it."""
    try:
        change.apply(db, allow_published=allow_published)
    except sa.exc.DBAPIError as exc:
        if getattr(exc.orig, "sqlstate", None) != "42501":  # insufficient_privilege
            raise
        message = str(exc.orig).partition("\n")[0]
        raise SweptDatabaseError(
            f"this role may not change redrive's installation in the swept database: {message}",
            param="cleanup",
            hint="run the command as the installing role, which owns redrive's tables and the hold tables,"
            " or print the statements with --sql and run them as that role",
        ) from exc


def _log_effects(change: SchemaChange, messages: Iterable[str]) -> None:
    for message in filter(None, [*messages, change.dump_warning]):
        _log.warning("%s", message)
    for source in change.retired:
        _log.warning("ended a legal hold source: %s", source)
    for reference in change.ended_references:
        _log.warning("ended a declared reference: %s", reference)
    for table in change.unguarded:
        _log.warning("removed a guard that no policy needs from %s", table)
    for policy, tables in change.kept.items():
        _log.warning(
            "kept the guard on %s for policy %s, which this application does not define;"
            " to keep its legal holds, do nothing; to end them, run: redrive sweep install --forget %s",
            *(", ".join(tables), policy, policy),
        )


def _warn_if_unmatched(forget: Collection[str], changes: Iterable[SchemaChange]) -> None:
    """Warn about each policy to forget that left nothing in any database. Repeating the command is not an error."""
    for name in sorted(set(forget).difference(*(change.forgotten for change in changes))):
        _log.warning(
            "--forget %s matches no undeclared hold source, reference or guard;"
            " for the names to use, run: redrive sweep check",
            name,
        )


def _plan_uninstall(db: Connection, policies: Sequence[RetentionPolicy], *, force: bool) -> SchemaChange:
    if not force:
        installation.check_unused(db, [policy.name for policy in policies])
    return installation.plan_uninstall(db)
