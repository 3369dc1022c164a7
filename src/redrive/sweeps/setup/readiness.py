"""Decide whether a policy may sweep, and keep its refusal on the ledger for health reports."""

from collections.abc import Callable

from redrive.errors import ConfigError
from redrive.ledger.base import Ledger
from redrive.ledger.maintenance.sweep_outcomes import record_check
from redrive.process.dry_run import current_dry_run
from redrive.sweeps.checks.check import PolicyFinding, by_severity, check_policy
from redrive.sweeps.legal_holds.hold_sources import RECORD_LINKS_HINT
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.selection.target import LONG_LOCK_TIMEOUT_MS, SweptDatabases
from redrive.sweeps.setup.archive_check import check_archive
from redrive.sweeps.setup.installation import extend_record


class Readiness:
    """Checks policies against the live schemas of their databases. Methods block."""

    def __init__(self, targets: SweptDatabases, ledger: Callable[[], Ledger]) -> None:
        self._targets, self._ledger = targets, ledger

    def findings(self, policy: RetentionPolicy, *, read_only: bool) -> list[PolicyFinding]:
        """Return a policy's errors, warnings and notes. Unless ``read_only``, insert a trial hold and roll it back."""
        target = self._targets.for_policy(policy)
        with target.read_transaction() if read_only else target.dry_run_transaction() as db:
            findings = list(check_policy(db, policy, read_only=read_only))
            if not any(finding.stops for finding in findings):
                findings += check_archive(db, policy)
        return findings

    def review(self, policy: RetentionPolicy) -> list[PolicyFinding]:
        """Return a policy's findings, the most severe first, and record whether they prevent sweeps."""
        findings = by_severity(self.findings(policy, read_only=False))
        if current_dry_run() is None:
            record_check(self._ledger(), policy.name, next((entry.what for entry in findings if entry.stops), None))
        return findings

    def require(self, policy: RetentionPolicy) -> None:
        """Raise :class:`ConfigError` if a check of the policy finds a problem that prevents sweeps.

        Also record the links to legal holds that are new since the installation. A role that may not is refused, unless
        the links protect no rows from this policy.
        """
        for finding in self.review(policy):
            if finding.stops:
                raise ConfigError(finding.what, param="cleanup", hint=finding.hint)
            if finding.hint == RECORD_LINKS_HINT and current_dry_run() is None:
                with self._targets.for_policy(policy).write_transaction(lock_ms=LONG_LOCK_TIMEOUT_MS) as db:
                    is_recorded = extend_record(db, policy)
                if not is_recorded:
                    record_check(self._ledger(), policy.name, finding.what)
                    raise ConfigError(finding.what, param="cleanup", hint=finding.hint)
