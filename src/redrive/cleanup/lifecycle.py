"""Run installations and uninstallations across the swept databases of an application."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Sequence
from functools import partial

from sqlalchemy import Connection

from redrive.cleanup import installation
from redrive.cleanup.installation import SchemaChange
from redrive.cleanup.policy import RetentionPolicy
from redrive.cleanup.target import SweptDatabase, SweptDatabases

_log = logging.getLogger("redrive.cleanup")


class Lifecycle:
    """The databases of ``policies``, or only ``database`` (a URL or ``env:NAME``) if it is set.

    Without any policy, removal applies to the ledger's database.
    """

    def __init__(
        self, targets: SweptDatabases, policies: Iterable[RetentionPolicy], database: str | None = None
    ) -> None:
        """Group the cleanup policies by database. ``database``, a URL or ``env:NAME``, selects only that database."""
        self._databases: dict[SweptDatabase, list[RetentionPolicy]] = {}
        for policy in policies:
            self._databases.setdefault(targets.for_policy(policy), []).append(policy)
        self._targets = targets
        self._database = database
        if database is not None:
            target = self._default_target()
            self._databases = {target: self._databases.get(target, [])}

    def install(self, forget: Collection[str], *, allow_published: bool) -> list[str]:
        """Install in each database in its own transaction, and return the names of their policies."""

        def install(policies: Sequence[RetentionPolicy], db: Connection) -> None:
            installation.lock_installation(db)
            change = installation.plan_install(db, policies, forget)
            change.apply(db, allow_published=allow_published)
            for table in change.unguarded:
                _log.warning("removed a guard that no policy needs from %s", table)
            for policy, tables in change.kept.items():
                _log.warning(
                    "kept the guard on %s for policy %s, which this application does not define;"
                    " if the policy was deleted and its legal holds should end, run: redrive sweep install --forget %s",
                    *(", ".join(tables), policy, policy),
                )

        for target, policies in self._selected_targets(or_default=bool(forget)):
            target.alter_schema(partial(install, policies))
        return sorted(policy.name for policies in self._databases.values() for policy in policies)

    def install_sql(self, forget: Collection[str]) -> str:
        """Return the script that :meth:`install` would run."""
        return self._build_script(partial(installation.plan_install, forget=forget), or_default=bool(forget))

    def uninstall(self, audit: Callable[[], object], *, force: bool) -> bool:
        """Uninstall from each database, and return whether anything was installed.

        ``audit`` is called after every database has been checked, and before the first is changed.
        """

        def uninstall(policies: Sequence[RetentionPolicy], db: Connection) -> None:
            installation.lock_installation(db)
            installation.stop_sweeps(db)
            _plan_uninstall(db, policies, force=force).apply(db)

        if not self.uninstall_sql(force=force):
            return False
        audit()
        for target, policies in self._selected_targets(or_default=True):
            target.alter_schema(partial(uninstall, policies))
        return True

    def uninstall_sql(self, *, force: bool) -> str:
        """Return the script that :meth:`uninstall` would run."""
        return self._build_script(partial(_plan_uninstall, force=force), or_default=True)

    def _default_target(self) -> SweptDatabase:
        """Return the explicitly selected database, or else the ledger's. The blank policy only carries that choice."""
        return self._targets.for_policy(RetentionPolicy("", "", None, "", 0, None, database=self._database))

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
            header = "".join(f"-- {line}\n" for comment in comments for line in comment.splitlines())
            sections.append(header + "".join(f"\n{sql};\n" for sql in change.statements))
        return "\n".join(sections)


def _plan_uninstall(db: Connection, policies: Sequence[RetentionPolicy], *, force: bool) -> SchemaChange:
    if not force:
        installation.check_unused(db, [policy.name for policy in policies])
    return installation.plan_uninstall(db)
