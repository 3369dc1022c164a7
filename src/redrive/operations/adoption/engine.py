"""Adopts a copied ledger, declares it the original, or renames a ledger's environment.

The environment and the location change in the last transaction. Until then, no worker starts on the copy, so an
interrupted adoption is harmless, and repeating it finishes the work.
"""

import json
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from functools import cached_property

from redrive.domain.values import check_slug
from redrive.errors import Conflict
from redrive.ledger import opening
from redrive.ledger.base import Ledger
from redrive.ledger.migrate import Progress, check_environment
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.ledger_id import replace_ledger_id
from redrive.ledger.tables.location import record_location
from redrive.ledger.tx import Tx
from redrive.operations.adoption import guards, sweeps
from redrive.operations.adoption.records import EnvironmentChange
from redrive.operations.adoption.rules import STEPS
from redrive.operations.adoption.steps import Adoption, count_active_records
from redrive.process.dry_run import stop_if_dry_run
from redrive.sweeps.archives.known_policies import KnownPolicies


@dataclass(frozen=True, kw_only=True)
class EnvironmentChanger:
    """Changes the environment or location of the ledger at ``url``. Without a ``reason``, the methods only preview."""

    url: str
    previous_environment: str
    environment: str
    reason: str | None
    actor: str
    clock: Callable[[], int] | None
    progress: Progress

    def adopt(self, known: KnownPolicies, *, force: bool) -> EnvironmentChange:
        """Stop everything that a copy has inherited, and then give it the new environment."""
        migrations = self._check_request()
        if not self._is_copy:
            self._require_new_environment()
            if not force:
                state = "has not recorded its location" if self._is_copy is None else "is in its original location"
                raise guards.original_error(f"ledger {self._where} {state}", self.previous_environment)
        databases = sweeps.find_inherited_sweeps(known)
        for database in databases:
            if database.has_swept_here and not force:
                raise guards.original_error(f"sweeps have run in {database.description}", self.previous_environment)
        baseline = guards.wait_for_silence(self.url, self._where, self.clock, self.progress)
        if self.reason is None:
            return self._report(migrations, databases)
        with closing(self._migrate_and_open(migrations)) as ledger:
            report = self._report(0, databases)
            ledger.transact_sync(lambda tx, now: self._record_start(tx, now, report), "maintenance")
            cause = f"inherited from environment {self.previous_environment}"
            adoption = Adoption(ledger=ledger, actor=self.actor, reason=cause)
            for step in STEPS:
                self.progress(step.activity)
                step.run(adoption)
            self.progress("stopping sweeps")
            sweeps.stop_sweeps(databases, self.actor, cause, ledger.estimate)
            adoption.write(lambda tx, now: self._finish_adoption(tx, now, baseline))
        return replace(report, state="done", migrations=migrations)

    def rename(self, *, force: bool) -> EnvironmentChange:
        """Give the ledger the new environment, and keep its work."""
        migrations = self._check_request()
        self._require_new_environment()
        baseline = guards.wait_for_silence(self.url, self._where, self.clock, self.progress)
        if self._is_copy is not False and not force:
            raise guards.possible_copy_error(self._where, self.previous_environment)

        def write(tx: Tx, now: int) -> None:
            self._set_environment(tx, baseline)
            tx.run(sql("report_queues_rename"), self._names)
            append_audit(tx, now, self.actor, "ledger.renamed", "ledger", self.reason, *self._names)

        return self._apply(migrations, write)

    def declare_original(self) -> EnvironmentChange:
        """Record the ledger's present location, and keep its work and its ID."""
        migrations = self._check_request()
        if not self._is_copy:  # an earlier release's ledger stays unmigrated, because this may be a rollback
            return replace(self._report(migrations), state="unchanged", migrations=0)
        guards.wait_for_silence(self.url, self._where, self.clock, self.progress)

        def write(tx: Tx, now: int) -> None:
            record_location(tx)
            append_audit(tx, now, self.actor, "ledger.declared_original", "ledger", self.reason)

        return self._apply(migrations, write)

    @cached_property
    def _is_copy(self) -> bool | None:
        return guards.read_is_copy(self.url)

    @cached_property
    def _where(self) -> str:
        return opening.path(self.url) or opening.redact_url(self.url)

    @property
    def _names(self) -> tuple[str, str]:
        return self.previous_environment, self.environment

    def _check_request(self) -> int:
        """Validate the arguments against the ledger, and return the number of its pending migrations."""
        check_slug(self.previous_environment, "from_environment")
        migrations = opening.pending_migrations(self.url).todo
        stored = opening.read_environment(self.url)
        if self.previous_environment == self.environment:
            check_environment(stored, self.environment, self._where)
        if stored != self.previous_environment:
            raise Conflict(
                f"ledger {self._where} belongs to environment {stored!r}, not {self.previous_environment!r}",
                param="from_environment",
                hint="nothing was changed; check the ledger URL and --from",
            )
        return len(migrations)

    def _require_new_environment(self) -> None:
        if self.previous_environment == self.environment:
            raise Conflict(
                f"ledger {self._where} already belongs to environment {self.environment!r}, for which this process is "
                "configured",
                param="environment",
                hint="nothing was changed; check the ledger URL. A physical clone needs an environment name of its "
                "own, so set that name first",
            )

    def _apply(self, migrations: int, write: Callable[[Tx, int], None]) -> EnvironmentChange:
        """Make a change that takes one transaction, unless this is a preview."""
        if self.reason is None:
            return self._report(migrations)
        with closing(self._migrate_and_open(migrations)) as ledger:
            report = self._report(0)
            ledger.transact_sync(write, "maintenance")
        return replace(report, state="done", migrations=migrations)

    def _report(self, migrations: int, databases: Sequence[sweeps.InheritedSweeps] | None = None) -> EnvironmentChange:
        counts: dict[str, int] = {}
        if not migrations:
            with closing(self._open()) as ledger:
                counts = ledger.read_sync(count_active_records)
        if databases is not None:
            counts |= {kind: sum(database.counts[kind] for database in databases) for kind in sweeps.KINDS}
        return EnvironmentChange(
            state="preview",
            ledger=self._where,
            previous_environment=self.previous_environment,
            environment=self.environment,
            migrations=migrations,
            counts=counts,
            swept_databases=tuple(database.description for database in databases or ()),
        )

    def _open(self) -> Ledger:
        return opening.open_ledger(self.url, self.previous_environment, self.clock)

    def _migrate_and_open(self, migrations: int) -> Ledger:
        """Open the ledger for writing. The caller cannot have migrated it, because that needs its environment."""
        stop_if_dry_run()
        if migrations:
            # The caller has seen the heartbeats stop, which a migration would wait longer for.
            opening.create(self.url, self.previous_environment, self.clock, force=True, progress=self.progress)
        return self._open()

    def _record_start(self, tx: Tx, now: int, report: EnvironmentChange) -> None:
        after = json.dumps({"environment": self.environment, **report.counts})
        append_audit(tx, now, self.actor, "ledger.adoption_started", "ledger", self.reason, after=after)

    def _finish_adoption(self, tx: Tx, now: int, baseline: guards.HeartbeatBaseline) -> None:
        self._set_environment(tx, baseline)
        if kinds := [kind for kind, count in count_active_records(tx).items() if count]:
            raise Conflict(
                f"new {', '.join(kinds)} appeared in ledger {self._where} during its adoption",
                hint=f"stop the processes that use it as {self.previous_environment!r}, and run the command again",
            )
        replace_ledger_id(tx)
        append_audit(tx, now, self.actor, "ledger.adopted", "ledger", self.reason, *self._names)
        tx.run(sql("adoption_stop_workers"), (now,))

    def _set_environment(self, tx: Tx, baseline: guards.HeartbeatBaseline) -> None:
        if not tx.run(sql("environment_set"), self._names):
            raise Conflict(f"another process has just changed the environment of ledger {self._where}")
        baseline.refuse_live_workers(tx, self._where)
        record_location(tx)
