"""The items of the production checklist that ``redrive check`` can see."""

from collections.abc import Iterator
from typing import Final

from redrive.alerts.store import FAILED_SURVEY
from redrive.cli.limit_checks import newest_tenants
from redrive.cli.output import plural
from redrive.cli.session import CliSession
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.limits import EACH, Gate
from redrive.domain.units import MINUTE
from redrive.ledger.checks import CheckResult, ok, warning
from redrive.ledger.limits.stored_scopes import load_rows
from redrive.ledger.statements import sql
from redrive.ledger.stats.duties import ALERT_SURVEY
from redrive.ledger.tables.retention import RetentionRules
lazy from redrive.runtime.internals import AppInternals

CHECKLIST: Final = "docs/operate/production.md"
NOT_PRODUCTION: Final = ("development", "test")
"""The environments to which the checklist does not apply."""
_TENANT_LIMIT_ADVICE: Final = """limit each tenant, and keep part of that limit free of webhooks:
  redrive limit set --tenant '*' --concurrency 12
  redrive limit set --handler webhook --tenant '*' --concurrency 4"""


def check_production(session: CliSession, retention: RetentionRules | None) -> Iterator[CheckResult]:
    """Yield one result for each item. An open item is only a warning, so that it cannot block a deploy."""
    for result in (
        *_check_workers(session),
        _check_retention(retention),
        _check_tenant_limit(session),
        _check_alerts(session),
        _check_approvals(session),
    ):
        yield result._replace(check=f"production: {result.check}")


def _check_workers(session: CliSession) -> Iterator[CheckResult]:
    workers = [worker for worker in session.app().operations.workers() if not (worker.stale or worker.silent)]
    if not workers:
        yield warning("workers", "none is running", "unless you scale to zero, have a supervisor run: redrive worker")
        return
    yield ok("workers", f"{len(workers)} running")
    if unversioned := sum(worker.app_version is None for worker in workers):
        advice = "set REDRIVE_APP_VERSION on every deploy, so that a recovery can show whether the code has changed"
        yield warning("app version", f"unset in {plural(unversioned, 'worker')}", advice)
    else:
        yield ok("app version", ", ".join(sorted({str(worker.app_version) for worker in workers})))


def _check_retention(retention: RetentionRules | None) -> CheckResult:
    if retention is None or retention.shortest is None:
        return warning("retention", "finished deliveries are kept forever", f"set retention, as in {CHECKLIST}")
    return ok("retention", "set")


def _check_tenant_limit(session: CliSession) -> CheckResult:
    app, each_tenant = session.app(), Gate.for_tenant(EACH)
    stored = app.ledger.read_sync(lambda tx: load_rows(tx, [each_tenant])).get(each_tenant)
    if (stored and not stored.limit.empty) or each_tenant in (AppInternals(app).configured_limits or ()):
        return ok("tenant limit", "set for every tenant")
    if set(newest_tenants(session)) <= {DEFAULT_TENANT}:
        return ok("tenant limit", "not needed while the work has no tenants")
    return warning("tenant limit", "one tenant can use every slot", _TENANT_LIMIT_ADVICE)


def _check_alerts(session: CliSession) -> CheckResult:
    """Judge by the workers' completed surveys, because this process may have other settings than the workers."""
    app, ran = session.app(), sql("maintenance_ran")
    surveys = app.ledger.read_sync(lambda tx: tx.rows(ran, (ALERT_SURVEY,)))
    failures = app.ledger.read_sync(lambda tx: tx.rows(ran, (FAILED_SURVEY,)))
    if any(at > app.ledger.estimate() - 10 * MINUTE for (at,) in failures):
        advice = "fix the error that the workers log as: looking for incidents failed"
        return warning("alerts", "the last search for incidents and surges failed", advice)
    if any(at > app.ledger.estimate() - MINUTE for (at,) in surveys):
        return ok("alerts", "a worker is looking for incidents")
    advice = "set alerts, restart the workers" if app.alerts is None else "start a worker with this setting"
    return warning("alerts", "no worker sends alerts", f"{advice}, and run: redrive check --test-alert")


def _check_approvals(session: CliSession) -> CheckResult:
    threshold = session.app().plans.rules().approve_over
    large = "" if threshold is None else f"replays of over {threshold:,}, and "
    return ok("approvals", f"a second person approves {large}operators' replays of several tenants")
