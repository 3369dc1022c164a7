"""The operator interface to sweeps: check, plan, run, confirm and report."""

import json
import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from functools import partial
from operator import attrgetter
from typing import Any, Unpack
from uuid import UUID

from redrive.access import lookup
from redrive.access.declaration import get, operation, post
from redrive.domain.actor import Role
from redrive.domain.handlers import OWN_RETENTION
from redrive.domain.metrics import SweepBacklog
from redrive.domain.selectors import without_none
from redrive.domain.units import SECOND, TEN_YEARS
from redrive.domain.values import tenant_name, utc_us
from redrive.errors import Conflict, InvalidInput, NotFound, RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.limits.scope_names import register_policy
from redrive.ledger.maintenance.overdue_erasures import record_overdue
from redrive.ledger.maintenance.sweep_outcomes import forget_outcomes
from redrive.ledger.records import format_iso
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.location import require_original
from redrive.process.dry_run import describe_change
from redrive.sweeps.archives import archive_report
from redrive.sweeps.archives.expiry import extend_undo_period
from redrive.sweeps.archives.former_databases import find_abandoned_archives, forget_former_databases
from redrive.sweeps.archives.known_policies import KnownPolicies, unknown_policy
from redrive.sweeps.archives.requested_erasure import ArchiveErasure, ArchiveErasureReport, ArchiveSelection
from redrive.sweeps.archives.stranded_archives import find_stranded_archives
from redrive.sweeps.archives.tenant_moves import TenantMove, TenantMoveReport
from redrive.sweeps.catalog.policy_records import blank_policy
from redrive.sweeps.checks.check import PolicyFinding, by_severity
from redrive.sweeps.checks.explain import explain
from redrive.sweeps.checks.suggest import suggest
from redrive.sweeps.database.archive_tables import tables_for
from redrive.sweeps.database.tables import check_installed
from redrive.sweeps.deletion.cleaner import Cleaner
from redrive.sweeps.deletion.removal import first_statement
from redrive.sweeps.deletion.withdrawn_versions import find_withdrawal, reinstate_version, withdraw_version
from redrive.sweeps.outcomes import OutcomeTracker
from redrive.sweeps.policies.omissions import SweepOmissions
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.policies.scope import Scope
from redrive.sweeps.reports import ledger_retention, listing, report
from redrive.sweeps.reports.forecast import Forecast, forecast
from redrive.sweeps.reports.monitor import Monitor
from redrive.sweeps.reports.report import (
    ReceiptVerification,
    Standing,
    SweepView,
    TenantView,
    awaits_confirmation,
    describe_later_confirmation,
    load_sweep,
)
from redrive.sweeps.restores.restore import Restore, RestoreReport, stop_partitions
from redrive.sweeps.restores.restore_options import RestoreChoices, RestoreOptions
from redrive.sweeps.runs import confirmation
from redrive.sweeps.runs.admission import Queue, admit_sweep, sweep_id
from redrive.sweeps.runs.assessment import assess_sweep, find_exposed_tenants
from redrive.sweeps.runs.cancellation import cancel_sweep, check_resumable, reopen_sweep
from redrive.sweeps.runs.counting import TenantBacklog, count_by_table, count_by_tenant, count_overdue
from redrive.sweeps.selection.impact import Impact
from redrive.sweeps.selection.target import LONG_LOCK_TIMEOUT_MS, SweptDatabase, SweptDatabases, translate_errors
from redrive.sweeps.setup.backups import check_backups
from redrive.sweeps.setup.lifecycle import Lifecycle
from redrive.sweeps.setup.readiness import Readiness
from redrive.sweeps.setup.rehearsal import PolicyRehearsal, rehearse_policy

_log = logging.getLogger("redrive.cleanup")


class Sweeps:
    """The sweeps of an application's policies. Methods block.

    ``queue`` enqueues partitions, ``standing`` returns a delivery's state, and ``period`` returns the interval between
    a policy's scheduled sweeps in microseconds.
    """

    def __init__(
        self,
        policies: Mapping[str, RetentionPolicy],
        targets: SweptDatabases,
        ledger: Callable[[], Ledger],
        queue: Queue,
        standing: Standing,
        period: Callable[[str], int | None],
    ) -> None:
        self._policies = policies
        self._targets = targets
        self._ledger = ledger
        self._known = KnownPolicies(policies, targets, ledger)
        self._readiness = Readiness(targets, ledger)
        self._outcomes = OutcomeTracker(targets, ledger, standing)
        self._queue = queue
        self._delivery_state = standing
        self._period = period
        self._monitor = Monitor(self._count_backlog)
        self.cleaner = Cleaner(policies, targets, ledger)
        self.cleaner.schedule_interval = period

    @operation(
        Role.VIEWER, "view sweeps", route=get("/sweeps/policies", "list_sweep_policies", wrapper="PolicyNames.names")
    )
    def policy_names(self, *, actor: str = "library") -> Sequence[str]:
        """Return the names of the policies."""
        return sorted(self._policies)

    def policy(self, name: str) -> RetentionPolicy:
        """Return a policy by name. Raises :class:`NotFound`."""
        if name == OWN_RETENTION:
            return ledger_retention.policy(self._ledger())
        if name not in self._policies:
            raise unknown_policy(name, self._policies)
        return self._policies[name]

    def _find_policy(self, name: str) -> RetentionPolicy | None:
        """Return a policy by name, or None if it is not configured. A sweep can outlive its policy."""
        return self.policy(name) if name == OWN_RETENTION else self._policies.get(name)

    def _cleanup_policy(self, name: str) -> RetentionPolicy:
        """Return a cleanup policy by name. Raises :class:`InvalidInput` for the name reserved for ledger retention."""
        if name == OWN_RETENTION:
            raise InvalidInput(
                "the ledger's own retention is not a cleanup policy",
                param="policy",
                hint="run it with redrive ledger purge, preview it with --dry-run, "
                "and verify it with redrive ledger audit verify",
            )
        return self.policy(name)

    # Before anything is deleted.

    @operation(Role.ADMIN, "draft cleanup policies", changes=False)
    @translate_errors()
    def suggest(self, table: str, *, database: str | None = None, actor: str = "library") -> str:
        """Draft a commented TOML policy for a table. ``database`` is a URL or ``env:NAME``, by default the ledger's."""
        with self._targets.for_policy(blank_policy(table, database=database)).read_transaction() as db:
            return suggest(db, table, database, tuple(self._policies.values()))

    @operation(Role.ADMIN, "install cleanup policies")
    @translate_errors()
    def install(
        self,
        *,
        database: str | None = None,
        forget: Sequence[str] = (),
        allow_published: bool = False,
        actor: str = "library",
    ) -> Sequence[str]:
        """Create or upgrade redrive's tables and hold triggers, remove unused triggers, and return the policy names.

        Idempotent. Raises :class:`ConfigError` if the change could stop a logical replication subscriber.

        Args:
            database: Install only in this database, a URL or ``env:NAME``. By default, in every policy's database.
            forget: Names of deleted or edited policies. Their hold sources and references that no policy declares any
                more stop protecting rows, and their unused triggers are removed. Each such source is audited.
            allow_published: Install even if a publication includes redrive's tables. Create them on its
                subscribers first.
            actor: Recorded in the audit log.
        """

        def audit(sources: Sequence[str]) -> None:
            details = json.dumps({"policies": sorted(forget), "sources": sources})
            self._ledger().transact_sync(
                lambda tx, now: append_audit(tx, now, actor, "retention.holds_retired", "cleanup", None, None, details)
            )

        names = self._lifecycle(database, forget).install(forget, audit, allow_published=allow_published)
        with suppress(RedriveError):  # the installing role may have no ledger; sweeps and workers also do this
            self._known.remember(filter(tables_for, map(self.policy, names)))
            self._known.forget(forget, database)
            forget_former_databases(self._known, forget)
            for archive in find_abandoned_archives(self._known):
                _log.warning("%s; %s", archive.summary, archive.remedy)
            for name in names:  # limits and pauses can then name it before its first sweep
                self._ledger().transact_sync(partial(register_policy, policy=name), "maintenance")
            self._outcomes.review(map(self.policy, names))
            removed = set(forget) - set(self._policies)
            forget_outcomes(self._ledger(), removed.__contains__)
            for name in removed:
                record_overdue(self._ledger(), name, ())
        return names

    @operation(Role.ADMIN, "install cleanup policies", changes=False)
    @translate_errors()
    def install_sql(self, *, database: str | None = None, forget: Sequence[str] = (), actor: str = "library") -> str:
        """Return the SQL that :meth:`install` would run, which is empty if the installation is up to date."""
        return self._lifecycle(database, forget).install_sql(forget)

    @operation(Role.ADMIN, "uninstall cleanup policies", selectors=("database",))
    @translate_errors()
    def uninstall(
        self, *, database: str | None = None, force: bool = False, reason: str | None = None, actor: str = "library"
    ) -> bool:
        """Drop redrive's triggers and tables, including all receipts, and return whether anything was installed.

        Raises :class:`Conflict` if there are unfinished sweeps, archived rows, pending jobs or guards of policies that
        this application does not define.

        Args:
            database: Uninstall only from this database, a URL or ``env:NAME``. By default, from every policy's.
            force: Uninstall even if redrive is still in use. This deletes archived rows, even those under legal hold.
            reason: Recorded in the audit log.
            actor: Recorded in the audit log.
        """
        details = json.dumps({"policies": sorted(self._policies), "force": force})
        was_installed = self._lifecycle(database).uninstall(
            lambda: self._ledger().transact_sync(
                lambda tx, now: append_audit(tx, now, actor, "retention.uninstalled", "cleanup", reason, None, details)
            ),
            force=force,
        )
        names = {name for name, policy in self._policies.items() if database in (None, policy.database)}
        with suppress(RedriveError):  # the role may have no ledger
            forget_outcomes(self._ledger(), names.__contains__)
        return was_installed

    @operation(Role.ADMIN, "uninstall cleanup policies", changes=False)
    @translate_errors()
    def uninstall_sql(self, *, database: str | None = None, force: bool = False, actor: str = "library") -> str:
        """Return the SQL that :meth:`uninstall` would run, after the same checks."""
        return self._lifecycle(database).uninstall_sql(force=force)

    def _lifecycle(self, database: str | None, forget: Sequence[str] = ()) -> Lifecycle:
        former_databases = []
        for name in set(forget) - set(self._policies):
            with suppress(RedriveError):  # unknown, or its database is gone
                former_databases.append(self._targets.for_policy(self._known.policy(name)))
        return Lifecycle(self._targets, self._policies.values(), database, former_databases)

    @operation(Role.VIEWER, "view sweeps", route=get("/sweeps/findings", "check_policies"))
    @translate_errors()
    def check(self, policy: str | None = None, *, actor: str = "library") -> Sequence[PolicyFinding]:
        """Check one policy, or all of them, against the live schema. Read-only. See also :meth:`rehearse`.

        Returns errors first, then warnings, then notes.
        """
        policies = self._policies.values() if policy is None else [self._cleanup_policy(policy)]
        return by_severity([*self._check(policy, read_only=True), *check_backups(self._targets, policies)])

    @operation(Role.ADMIN, "rehearse sweeps", route=post("/sweeps/rehearsals", "rehearse_policies"), changes=False)
    @translate_errors()
    def rehearse(self, policy: str | None = None, *, actor: str = "library") -> Sequence[PolicyRehearsal]:
        """Check policies, then insert a trial hold, and delete, restore and compare a few rows. Always rolls back.

        The tables' triggers fire, and the sampled rows are locked briefly.

        Args:
            policy: Cleanup policy to rehearse. Defaults to all policies.
            actor: The caller's name.
        """
        findings, due_at = self._check(policy, read_only=False), self._resolve_due_at(None)
        return [
            rehearse_policy(
                self._targets.for_policy(cleanup_policy),
                cleanup_policy,
                due_at,
                [finding for finding in findings if finding.policy == cleanup_policy.name],
            )
            for cleanup_policy in self._policies.values()
            if policy in (None, cleanup_policy.name)
        ]

    def _check(self, policy: str | None, *, read_only: bool) -> list[PolicyFinding]:
        policies = self._policies.values() if policy is None else [self._cleanup_policy(policy)]
        findings = [finding for entry in policies for finding in self._readiness.findings(entry, read_only=read_only)]
        if policy is None:
            findings += find_stranded_archives(self._known)
            findings += [
                PolicyFinding(archive.database.policy, False, archive.summary, archive.remedy)
                for archive in find_abandoned_archives(self._known)
            ]
        return by_severity(findings)

    @operation(Role.VIEWER, "view sweeps", route=get("/sweeps/impact", "measure_sweep"))
    @translate_errors()
    def impact(self, policy: str, at: datetime | None = None, *, actor: str = "library") -> Impact:
        """Return a sweep's cutoff, its effect on each table, and the open holds. Reads the affected tables in full."""
        cleanup_policy, target = self._policy_and_target(policy)
        target.checked_rows(cleanup_policy)
        return count_by_table(target, cleanup_policy, self._resolve_due_at(at))

    @operation(
        Role.VIEWER,
        "view sweeps",
        route=get("/sweeps/preview", "preview_sweep", cursor=attrgetter("tenant"), page_size=1000),
    )
    def plan(
        self, policy: str, at: datetime | None = None, after: str | None = None, *, actor: str = "library"
    ) -> Iterator[TenantBacklog]:
        """Count each tenant's expired rows, and those under a legal hold. Deletes and locks no rows.

        Args:
            policy: Name of the cleanup policy.
            at: Time from which the rows' ages are measured. Defaults to now.
            after: The tenant after which to start.
            actor: The caller's name.
        """
        cleanup_policy, target = self._policy_and_target(policy)
        with translate_errors():
            rows, cutoff_at = target.checked_rows(cleanup_policy), self._resolve_due_at(at) - cleanup_policy.keep_us
        yield from count_by_tenant(target, rows, cutoff_at, after)

    @operation(Role.VIEWER, "view sweeps")
    @translate_errors()
    def explain(self, policy: str, at: datetime | None = None, *, actor: str = "library") -> Sequence[str]:
        """Return the query plan of a batch for the first tenant that has expired rows."""
        cleanup_policy, target = self._policy_and_target(policy)
        rows, cutoff_at = target.rows(cleanup_policy), self._resolve_due_at(at) - cleanup_policy.keep_us
        first_tenant = next((due.tenant for due in self.plan(policy, at)), "")
        with target.read_transaction() as db:
            return explain(db, *first_statement(rows, Scope(first_tenant, cutoff_at), cleanup_policy.batch))

    @operation(Role.VIEWER, "view sweeps", route=get("/sweeps/forecast", "forecast_sweep"))
    @translate_errors()
    def forecast(self, policy: str, *, actor: str = "library") -> Forecast:
        """Estimate the duration of the policy's next sweep."""
        cleanup_policy, target = self._policy_and_target(policy)
        return forecast(target, cleanup_policy, self._ledger(), self._period(policy))

    # Running.

    @operation(Role.ADMIN, "run sweeps", route=post("/sweeps", "run_sweep", idempotent_with="at"))
    @translate_errors()
    def run(self, policy: str, at: datetime | None = None, *, actor: str | None = None) -> SweepView:
        """Start a sweep, which workers then carry out. Idempotent for the same ``at``.

        A sweep that exceeds ``max_share``, or a large first sweep without an archive, is returned with
        ``awaits_confirmation`` set. If it has ``unconfirmed_tenants``, only they wait.

        Args:
            policy: Name of the cleanup policy.
            at: Time from which the rows' ages are measured, which also identifies the sweep. Defaults to now.
            actor: Who starts the sweep.

        Raises:
            ConfigError: :meth:`check` reports an error.
        """
        require_original(self._ledger())
        cleanup_policy, due_at = self._cleanup_policy(policy), self._resolve_due_at(at)
        target = self._targets.for_policy(cleanup_policy)
        self._readiness.require(cleanup_policy)
        self._known.remember(filter(tables_for, [cleanup_policy]))
        sweep, assessment = sweep_id(policy, due_at), assess_sweep(target, self._ledger(), cleanup_policy, due_at)
        if actor is not None:
            self._audit("sweep.run", sweep, None, actor)
        sweep_view = self.show(admit_sweep(target, cleanup_policy, due_at, self._now, self._queue, *assessment))
        self._outcomes.review([cleanup_policy])
        if actor is None and sweep_view.awaits_confirmation:  # unattended
            _log.warning("%s awaits confirmation: %s", sweep, sweep_view.problem)
        return sweep_view

    @operation(Role.ADMIN, "confirm sweeps", route=post("/sweeps/{sweep}/confirm", "confirm_sweep"))
    @translate_errors()
    def confirm(self, sweep: str, *, reason: str, actor: str = "library") -> SweepView:
        """Start a sweep that awaits confirmation, and record the actor, reason and row counts in the audit log.

        Raises :class:`Conflict` if the sweep does not await confirmation, or if its policy has changed.
        """
        require_original(self._ledger())
        policy, target = self._policy_and_target(sweep.partition(":")[0])
        self._readiness.require(policy)
        with target.read_transaction() as db:
            row = confirmation.load_unconfirmed_sweep(db, policy, sweep)
        if not target.rows(policy).graph.can_continue_sweep(row.subject):
            hint = f"start a new sweep: redrive sweep run {policy.name}"
            raise Conflict(f"the policy or its holds have changed since {sweep} was counted", param="sweep", hint=hint)
        due_at = row.due_at
        tenants = None if awaits_confirmation(row) else SweepOmissions.from_subject(row.subject).tenants
        counts = {impact.table: impact.affected for impact in count_by_table(target, policy, due_at).tables}
        # The ledger may be another database. Write to it first, so that no deletion lacks its audit entry.
        self._audit("sweep.confirmed", sweep, reason, actor, json.dumps(counts))
        self._ledger().transact_sync(lambda tx, now: reinstate_version(tx, now, policy, actor, reason, tenants))
        with target.write_transaction(lock_ms=LONG_LOCK_TIMEOUT_MS) as db:
            confirmation.confirm_sweep(db, policy, sweep)
        reopen_sweep(target, sweep, only_unconfirmed=True)
        return self.show(admit_sweep(target, policy, due_at, self._now, self._queue))

    @operation(Role.OPERATOR, "cancel sweeps", route=post("/sweeps/{sweep}/cancel", "cancel_sweep"))
    @translate_errors()
    def cancel(self, sweep: str, *, reason: str, actor: str = "library") -> SweepView:
        """Cancel a sweep. It deletes nothing after this method returns."""
        target = self._target_of(sweep)
        cancel_sweep(target, sweep, reason, actor, self._now)
        self._audit("sweep.cancelled", sweep, reason, actor)
        return self.show(sweep)

    @operation(Role.ADMIN, "resume sweeps", route=post("/sweeps/{sweep}/resume", "resume_sweep"))
    @translate_errors()
    def resume(self, sweep: str, *, reason: str | None = None, actor: str = "library") -> SweepView:
        """Resume a sweep that was cancelled, interrupted during admission, or ended by a disabled policy.

        Unfinished partitions are enqueued again, in case the ledger was restored from a backup. A sweep that was
        cancelled before it started is counted again, and may need confirmation.
        """
        require_original(self._ledger())
        policy, target = self._policy_and_target(sweep.partition(":")[0])
        with target.read_transaction() as db:
            row = load_sweep(db, sweep)
        if awaits_confirmation(row):
            hint = f"run: redrive sweep confirm {sweep} --reason TEXT"
            raise Conflict(f"{sweep} awaits confirmation: {row.cancelled_why}", param="sweep", hint=hint)
        if row.cancelled_at is not None and not row.queued:
            assessment = assess_sweep(target, self._ledger(), policy, row.due_at)
            if stop_reason := assessment.stop_reason or assessment.omissions.reason:
                with target.write_transaction(lock_ms=LONG_LOCK_TIMEOUT_MS) as db:
                    confirmation.request_again(db, sweep, stop_reason)
                self._audit("sweep.resumed", sweep, reason, actor)
                return self.show(sweep)
        withdrawal = self._ledger().read_sync(lambda tx: find_withdrawal(tx, policy.name, policy.version))
        if withdrawal and (withdrawal.tenants is None or find_exposed_tenants(target, policy, row.due_at, withdrawal)):
            message = f"this process has a version of the policy {policy.name} that a restore has withdrawn"
            hint = f"restart it with the corrected policy, or start a new sweep: redrive sweep run {policy.name}"
            raise Conflict(message, param="sweep", hint=hint)
        with target.read_transaction() as db:
            check_resumable(db, policy, row)
        reopen_sweep(target, sweep)
        self._audit("sweep.resumed", sweep, reason, actor)
        with target.read_transaction() as db:
            is_reopened = load_sweep(db, sweep).admitted_at is None
        if is_reopened:  # before its partitions are enqueued, because a worker may still have a shorter period
            self.cleaner.narrow_cutoff(target, policy, sweep)
        return self.show(admit_sweep(target, policy, row.due_at, self._now, self._queue))

    # The archive.

    @operation(Role.ADMIN, "restore sweeps", route=get("/sweeps/{sweep}/restore", "preview_sweep_restore"))
    @translate_errors()
    def preview_restore(
        self, sweep: str, *, tenant: str | None = None, actor: str = "library", **options: Unpack[RestoreChoices]
    ) -> RestoreReport:
        """Report what :meth:`restore` would do, by restoring each batch and rolling it back.

        The report names the application's triggers. They fire in the preview unless ``triggers`` is ``skip``.

        Args:
            sweep: ID of a sweep whose policy had ``archive``.
            tenant: Include only this tenant's rows. Defaults to the selected tenant, or else all tenants.
            actor: The caller's name.
        """
        policy, target, tenants = self._archive_of(sweep, tenant, actor)
        choices = RestoreOptions(**without_none(**options))
        with target.read_transaction() as db:
            preview = Restore(db, policy, sweep, tenants, choices, preview=True)
        return preview.run(target)

    @operation(Role.ADMIN, "restore sweeps", route=post("/sweeps/{sweep}/restore", "restore_sweep"))
    @translate_errors()
    def restore(
        self,
        sweep: str,
        *,
        reason: str,
        tenant: str | None = None,
        actor: str = "library",
        **options: Unpack[RestoreChoices],
    ) -> RestoreReport:
        """Put a sweep's archived rows back exactly. Records with a conflict stay in the archive. Safe to repeat.

        The restored rows are still expired. Running sweeps are stopped for their tenants, but the next sweep deletes
        them again unless the policy is corrected. If it was, sweeps with its earlier version wait for confirmation.

        Args:
            sweep: ID of a sweep whose policy had ``archive``.
            reason: Reason to record in the audit log.
            tenant: Restore only this tenant's rows. Defaults to the selected tenant, or else all tenants.
            actor: Who restores the rows.

        Raises:
            Conflict: The sweep has no archive, ``triggers`` is required, or a sweep that could delete the restored
                rows is starting.
            ConfigError: The database role lacks a privilege.
        """
        policy, target, tenants = self._archive_of(sweep, tenant, actor)
        scope = {"tenants": None if tenants is None else sorted(tenants)}
        choices = RestoreOptions(**without_none(**options))
        with target.read_transaction() as db:
            restore = Restore(db, policy, sweep, tenants, choices, preview=False)
        # The ledger may be another database. Write to it first, so that no restored row lacks an audit entry.
        self._audit("sweep.restore", sweep, reason, actor, json.dumps(scope | choices.audit_details()))
        if version := restore.earlier_version:
            affected = tenants if policy.has_rules_of(version) else None
            self._ledger().transact_sync(
                lambda tx, now: withdraw_version(tx, now, policy.name, version, sweep, actor, reason, affected)
            )
        stopped_count = stop_partitions(target, sweep, tenants, restore.deleting_policies(), self._now())
        report = restore.run(target)
        counts = {"restored": report.restored, "rows": report.rows, "conflicted": report.conflicted}
        self._audit("sweep.restored", sweep, reason, actor, json.dumps(scope | counts))
        return replace(report, stopped_partitions=stopped_count)

    @operation(
        Role.OPERATOR,
        "extend undo periods",
        route=post("/sweeps/{sweep}/extend", "extend_sweep", idempotent_with="until"),
    )
    @translate_errors()
    def extend(
        self, sweep: str, *, until: datetime, reason: str, tenant: str | None = None, actor: str = "library"
    ) -> SweepView:
        """Extend the undo period of the records that a sweep has archived so far. Never shortens it. Safe to repeat.

        Args:
            sweep: ID of a sweep whose policy had ``archive``.
            until: Timezone-aware time before which the records do not expire, up to ten years ahead.
            reason: Reason to record in the audit log.
            tenant: Extend it only for this tenant's rows. Defaults to the selected tenant, or else all tenants.
            actor: Who extends the period.

        Raises:
            Conflict: The sweep has no archive, or it has been erased.
        """
        until_at = utc_us(until, "until")
        if not 0 < until_at - self._now() <= TEN_YEARS:
            message = f"the undo period cannot end at {format_iso(until_at)}"
            raise InvalidInput(message, param="until", hint="use a future time, at most ten years ahead")
        _, target, tenants = self._archive_of(sweep, tenant, actor)
        details = {"tenants": None if tenants is None else sorted(tenants), "until": format_iso(until_at)}
        # The ledger may be another database. Write to it first, so that no extension lacks an audit entry.
        self._audit("sweep.extended", sweep, reason, actor, json.dumps(details))
        with target.write_transaction(lock_ms=LONG_LOCK_TIMEOUT_MS) as db:
            extend_undo_period(db, sweep, tenants, until_at)
            archive_report.require_archive(db, sweep, tenants)  # a worker may have erased it meanwhile
        return self.show(sweep)

    @operation(
        Role.ADMIN,
        "move tenants' archives",
        route=post("/archives/move-tenant/preview", "preview_tenant_archive_move", idempotent_with="old"),
        changes=False,
    )
    @translate_errors()
    def preview_move_tenant(
        self,
        old: str | int | UUID,
        new: str | int | UUID,
        *,
        policies: tuple[str, ...] | None = None,
        actor: str = "library",
    ) -> TenantMoveReport:
        """Check a :meth:`move_tenant`, and count the records that it would move and those that ``new`` already has.

        Args:
            old: The key that the tenant had in the swept tables.
            new: Its key now, or that of the tenant that it was merged into.
            policies: Move only these policies' archives. Required if the policies have several kinds of tenant.
            actor: The caller's name.
        """
        return TenantMove(self._known, old, new, policies).preview

    @operation(
        Role.ADMIN,
        "move tenants' archives",
        route=post("/archives/move-tenant", "move_tenant_archives"),
        selectors=("policies",),
    )
    @translate_errors()
    def move_tenant(
        self,
        old: str | int | UUID,
        new: str | int | UUID,
        *,
        reason: str,
        policies: tuple[str, ...] | None = None,
        actor: str = "library",
    ) -> TenantMoveReport:
        """Record in the archives that a tenant was renamed or merged. Call it once your own change has committed.

        The archived records then belong to ``new``, and the holds and pauses under both keys apply to them. Unfinished
        ``after_delete`` jobs are withheld. Live rows and other jobs do not change. A merger cannot be reversed. Safe
        to repeat until another tenant reuses ``old``.

        Args:
            old: The key that the tenant had in the swept tables.
            new: Its key now, or that of the tenant that it was merged into.
            policies: Move only these policies' archives. Required if the policies have several kinds of tenant.
            reason: Reason to record in the audit log.
            actor: Who records the move.

        Raises:
            InvalidInput: ``new`` does not fit the tenant column, or no tenant has it.
            Conflict: A live row or an open legal hold still names ``old``.
        """
        move = TenantMove(self._known, old, new, policies)
        old, new, records = move.preview.old, move.preview.new, move.preview.records
        describe_change(f"move {sum(records.values()):,} archived records from tenant {old} to {new}")
        details = {"tenants": [old, new], "records": records}
        # The ledger may be another database. Write to it first, so that no move lacks an audit entry.
        self._audit("sweep.tenant_moved", "archives", reason, actor, json.dumps(details))
        return move.run(self._ledger())

    @operation(Role.ADMIN, "export sweep archives", changes=False, selectors=("tenant",))
    @translate_errors()
    def export(
        self, sweep: str, *, tenant: str | None = None, reason: str | None = None, actor: str = "library"
    ) -> Iterator[dict[str, Any]]:
        """Record an export in the audit log, and return an iterator with one JSON object for each archived row.

        Args:
            sweep: ID of a sweep whose policy had ``archive``.
            tenant: Export only this tenant's rows. Defaults to the selected tenant, or else all tenants.
            reason: Reason to record in the audit log.
            actor: Who exports the rows.
        """
        _, target, tenants = self._archive_of(sweep, tenant, actor)
        scope = {"tenants": None if tenants is None else sorted(tenants)}
        self._audit("sweep.exported", sweep, reason, actor, json.dumps(scope))
        return archive_report.export(target, sweep, tenants)

    def _archive_of(
        self, sweep: str, tenant: str | None, actor: str
    ) -> tuple[RetentionPolicy, SweptDatabase, frozenset[str] | None]:
        """Return an archived sweep's policy and database, and the tenants that a call covers. None means all."""
        tenants, target = lookup.resolve_tenants(actor, tenant), self._target_of(sweep)
        policy = self._known.policy(sweep.partition(":")[0])
        with target.read_transaction() as db:
            check_installed(db)
            load_sweep(db, sweep)
            if tenant and tenants == frozenset({tenant}):
                tenants = lookup.resolve_tenants(actor, archive_report.stored_tenant(db, sweep, tenant))
            archive_report.require_archive(db, sweep, tenants)
        return policy, target, tenants

    # A POST request keeps the key out of URLs, and so out of access logs.
    @operation(
        Role.ADMIN,
        "erase archives",
        route=post("/archives/erase/preview", "preview_archive_erasure", idempotent_with="tenant"),
        changes=False,
    )
    def preview_erase(
        self,
        tenant: str,
        *,
        actor: str = "library",
        **options: Unpack[ArchiveSelection],
    ) -> ArchiveErasureReport:
        """Count the archived records that an erasure would delete, and those that legal holds would keep.

        Args:
            tenant: The tenant of the rows, or ``all`` for policies with ``tenant = false``.
            actor: The caller's name.
        """
        return self._select_for_erasure(tenant, options, actor).run(preview=True)

    @operation(
        Role.ADMIN,
        "erase archives",
        route=post("/archives/erase", "erase_archives"),
        selectors=("table", "key", "policies"),
    )
    def erase(
        self,
        tenant: str,
        *,
        reason: str,
        actor: str = "library",
        **options: Unpack[ArchiveSelection],
    ) -> ArchiveErasureReport:
        """Permanently delete a tenant's or a person's archived records, except for held ones. Safe to repeat.

        Args:
            tenant: The tenant of the rows, or ``all`` for policies with ``tenant = false``.
            reason: Reason to record in the audit log. It should not identify the person.
            actor: Who erases the records.

        Raises:
            NotFound: No sweep has archived rows of the tenant, or the table does not exist.
        """
        require_original(self._ledger())
        erasure = self._select_for_erasure(tenant, options, actor)
        scope = {"tenants": [tenant], "table": options.get("table"), "columns": sorted(options.get("key") or ())}
        if policies := options.get("policies"):
            scope["policies"] = sorted(policies)
        # The ledger may be another database. Write to it first, so that no erased row lacks an audit entry.
        self._audit("sweep.erase", "archives", reason, actor, json.dumps(scope))
        report = erasure.run(preview=False)
        counts = {"erased": report.erased, "remaining": report.remaining, "problems": len(report.problems)}
        self._audit("sweep.erased", "archives", reason, actor, json.dumps(scope | counts))
        return report

    def _select_for_erasure(self, tenant: str, selection: ArchiveSelection, actor: str) -> ArchiveErasure:
        name = tenant if isinstance(tenant, str) else tenant_name(tenant)
        lookup.resolve_tenants(actor, name)
        erasure = ArchiveErasure(self._known, name)
        erasure.select(selection.get("table"), selection.get("key"), selection.get("policies"))
        return erasure

    # Reporting.

    @operation(Role.VIEWER, "view sweeps", route=get("/sweeps", "list_sweeps", cursor=attrgetter("id")))
    @translate_errors()
    def latest(
        self, policy: str | None = None, limit: int = 100, *, after: str | None = None, actor: str = "library"
    ) -> Sequence[SweepView]:
        """List sweeps and ledger purges, newest first.

        Args:
            policy: List only this cleanup policy's sweeps.
            limit: Maximum number of sweeps to return.
            after: The last ID of the previous page.
            actor: The caller's name.
        """
        try:
            cursor = None if after is None else listing.sort_key(self.show(after))
        except NotFound:
            raise InvalidInput("the 'after' parameter must be a sweep ID", param="after") from None
        if policy == OWN_RETENTION:
            return ledger_retention.list_runs(self._ledger(), limit, cursor)
        removed_policies = self._known.removed()
        if policy is not None and policy not in removed_policies:
            self.policy(policy)
        sweeps = [] if policy else ledger_retention.list_runs(self._ledger(), limit, cursor)
        for target, policies in self._targets.group(self._policies.values()).items():
            names = [candidate.name for candidate in policies if policy in (None, candidate.name)]
            with target.read_transaction() as db:
                sweeps += listing.read_page(db, names, limit, cursor, self._delivery_state)
        for name, removed in removed_policies.items():
            if policy in (None, name):  # check() reports an unreachable database
                with (
                    suppress(RedriveError),
                    translate_errors(),
                    self._targets.for_policy(removed).read_transaction() as db,
                ):
                    sweeps += listing.read_page(db, [name], limit, cursor, self._delivery_state)
        sweeps = [sweep for sweep in sweeps if cursor is None or listing.sort_key(sweep) < cursor]
        return sorted(sweeps, key=listing.sort_key, reverse=True)[:limit]

    @operation(Role.VIEWER, "view sweeps", route=get("/sweeps/{sweep}", "show_sweep"))
    @translate_errors()
    def show(self, sweep: str, *, actor: str = "library") -> SweepView:
        """Return a sweep's current state. Raises :class:`NotFound`."""
        if ledger_retention.is_retention_run(sweep):
            return ledger_retention.get_run(self._ledger(), sweep)
        target = self._target_of(sweep)
        with target.read_transaction() as db:
            check_installed(db)
            row = load_sweep(db, sweep)
            view = listing.build_status(db, row, self._delivery_state)
            was_unconfirmed = view.unconfirmed_tenants or view.cancelled_by == confirmation.SUPERSEDED_BY
            if was_unconfirmed and (advice := describe_later_confirmation(db, row)):
                return replace(view, problem=f"{view.problem}; {advice}" if view.problem else advice)
            return view

    def _describe_problem(self, policy: str) -> str | None:
        """Return the reason why a policy's latest sweep needs an operator, or None if it does not."""
        try:
            latest = self.latest(policy, 1) if policy in self._policies else ()
        except RedriveError as exc:
            return f"cannot read the sweeps of {policy}: {exc.message}"
        if not latest or latest[0].problem is None:
            return None
        state = "awaits confirmation" if latest[0].awaits_confirmation else "is incomplete"
        return f"{latest[0].id} {state}: {latest[0].problem}"

    def _start_backlog_counts(self) -> Callable[[], Mapping[str, SweepBacklog | None]]:
        """Start to count each enabled policy's overdue rows, and return a function that waits for the results."""
        return self._monitor.start(name for name, policy in self._policies.items() if policy.enabled)

    @translate_errors()
    def _count_backlog(self, policy: str) -> SweepBacklog:
        cleanup_policy, target = self._policy_and_target(policy)
        return count_overdue(target, cleanup_policy, self._resolve_due_at(None))

    @operation(
        Role.VIEWER,
        "view sweeps",
        route=get("/sweeps/{sweep}/tenants", "list_sweep_tenants", cursor=attrgetter("tenant")),
    )
    def tenants(self, sweep: str, after: str | None = None, *, actor: str = "library") -> Iterator[TenantView]:
        """List a sweep's results by tenant, optionally starting ``after`` one. Ledger purges are grouped by state."""
        if ledger_retention.is_retention_run(sweep):
            state_counts = list(ledger_retention.counts_by_state(self._ledger(), sweep))
            start = next((position for position, entry in enumerate(state_counts, 1) if entry.tenant == after), 0)
            yield from state_counts[start:]
            return
        policy, target = self._find_policy(sweep.partition(":")[0]), self._target_of(sweep)
        with translate_errors(), target.read_transaction(snapshot=True) as db:
            row, rows = load_sweep(db, sweep), None if policy is None else target.rows(policy)
            if rows is None or not confirmation.lacks_partitions(row, rows.policy):
                yield from report.tenant_results(db, policy, rows, sweep, self._delivery_state, after)
                return
        for due in count_by_tenant(target, rows, row.cutoff_at, after):
            remaining = due.eligible - due.held
            yield TenantView(
                due.tenant, "unconfirmed", due.eligible, 0, due.held, 0, remaining, None, "", blocked=due.blocked
            )

    @translate_errors()
    def _describe_failure(self, one: SweepView) -> str | None:
        """Describe a partition of an unfinished sweep that will not be retried, if there is one."""
        if ledger_retention.is_retention_run(one.id) or one.ended_at is not None or one.cancelled_at is not None:
            return None
        target = self._target_of(one.id)
        with target.read_transaction() as db:
            return report.describe_failed_partition(db, one.id, self._delivery_state)

    @operation(Role.VIEWER, "view sweeps")
    @translate_errors()
    def receipts(self, sweep: str, *, actor: str = "library") -> int:
        """Count a sweep's receipts. Ledger purges have none."""
        if ledger_retention.is_retention_run(sweep):
            return 0
        target = self._target_of(sweep)
        with target.read_transaction() as db:
            return report.count_receipts(db, sweep)

    @operation(Role.VIEWER, "view sweeps", route=get("/sweeps/{sweep}/proof", "verify_sweep"))
    @translate_errors()
    def verify(self, sweep: str, *, actor: str = "library") -> ReceiptVerification:
        """Verify the chain and totals of a sweep's receipts."""
        target = self._target_of(sweep)
        with target.read_transaction(snapshot=True) as db:
            check_installed(db)
            return report.verify_receipts(db, sweep)

    def _now(self) -> int:
        return self._ledger().estimate()

    def _resolve_due_at(self, at: datetime | None) -> int:
        now = self._now()
        due_at = (now if at is None else utc_us(at)) // SECOND * SECOND
        if due_at > now:
            raise InvalidInput("the sweep's time is in the future", param="at", hint="use a past time, or omit it")
        return due_at

    def _audit(self, action: str, sweep: str, reason: str | None, actor: str, after: str | None = None) -> None:
        self._ledger().transact_sync(
            lambda tx, now: append_audit(tx, now, actor, action, f"sweep {sweep}", reason, None, after)
        )

    def _target_of(self, sweep: str) -> SweptDatabase:
        """Return the database of a sweep, whose policy may have been removed."""
        if ledger_retention.is_retention_run(sweep):
            self._cleanup_policy(OWN_RETENTION)  # raises an error
        return self._known.database_of(sweep)

    def _policy_and_target(self, name: str) -> tuple[RetentionPolicy, SweptDatabase]:
        policy = self._cleanup_policy(name)
        return policy, self._targets.for_policy(policy)
