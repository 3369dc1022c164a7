"""Warnings about limits that have other effects than their users expect."""

import math
import shlex
from collections.abc import Iterator, Mapping
from typing import Final

from redrive.cli.session import CliSession
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.handlers import ALERT_TENANT, WEBHOOK
from redrive.domain.limits import EACH, Gate, GateKind, Limit
from redrive.ledger.checks import CheckResult, warning
from redrive.ledger.tx import Tx
lazy from redrive.ledger.limits.inheritance import list_templates
lazy from redrive.ledger.limits.scope_names import ScopeFormatter, pattern_error
lazy from redrive.ledger.limits.stored_scopes import load_rows
lazy from redrive.ledger.queries.criteria import DeliveryFilter
lazy from redrive.operations.limits.service import Limits, list_overridden, read_limits
lazy from redrive.runtime.internals import AppInternals

_SAMPLE_SIZE: Final = 200
"""The number of the newest deliveries to examine."""
_NEARLY_ALL: Final = 0.95


def check_templates(session: CliSession) -> Iterator[CheckResult]:
    """Warn if a limit named ``*`` covers hardly any work."""
    app = session.app()
    rows = app.ledger.read_sync(lambda tx: load_rows(tx, list_templates(tx)))
    templates = sorted(scope for scope, row in rows.items() if not row.limit.empty)
    if Gate.for_tenant(EACH) in (*templates, *(AppInternals(app).configured_limits or session.settings.limits or ())):
        yield from check_tenant_use(session)


def check_overrides(session: CliSession) -> Iterator[CheckResult]:
    """Warn of each configured limit that does not apply, because an operator has overridden it."""
    app = session.app()
    limits = Limits(app.ledger, AppInternals(app).configured_limits or session.settings.limits)

    def query(tx: Tx) -> list[CheckResult]:
        names = ScopeFormatter(tx)
        return [
            warning(
                "overridden limit",
                f"an operator's limit on {names.gate(scope)} overrides the configured one",
                f"to restore the configured limit, run: redrive limit clear {names.exact_options(scope)}",
            )
            for scope in list_overridden(tx, limits)
        ]

    yield from app.ledger.read_sync(query)


def check_limits(session: CliSession) -> Iterator[CheckResult]:
    """Warn of each stored or configured limit that is a pattern, and if webhooks can fill a tenant's limit."""
    app = session.app()

    def query(tx: Tx) -> list[CheckResult]:
        declared = AppInternals(app).configured_limits or session.settings.limits
        limits, configured = read_limits(tx, Limits(app.ledger, declared))
        errors = {scope: error for scope in limits if (error := pattern_error(tx, scope))}
        findings = []
        for scope, error in errors.items():
            command = f"redrive limit clear {ScopeFormatter(tx).exact_options(scope)}"
            removal = "remove it from the configuration" if scope in configured else f"run: {command}"
            findings.append(warning("limit pattern", error.message, f"{error.hint}. To delete this limit, {removal}"))
        return [
            *findings,
            *_check_webhook_concurrency({scope: limits[scope] for scope in limits.keys() - errors.keys()}),
        ]

    yield from app.ledger.read_sync(query)


def _check_webhook_concurrency(limits: Mapping[Gate, Limit]) -> Iterator[CheckResult]:
    """Warn if webhooks can fill a tenant's limit. Limits on destinations do not count: a tenant can add more."""

    def concurrency(scope: Gate) -> int | None:
        own = limits.get(scope, Limit())
        template = limits.get(scope.template, Limit()) if scope.template else Limit()
        return own.concurrency or own.inherited_from(template).concurrency

    all_webhooks = concurrency(Gate(GateKind.HANDLER, WEBHOOK)) or math.inf
    exposed = {}
    for tenant in {scope.subject for scope in limits if scope.kind is GateKind.TENANT}:
        webhooks = min(concurrency(Gate.for_tenant(tenant, handler=WEBHOOK)) or math.inf, all_webhooks)
        if (total := concurrency(Gate.for_tenant(tenant))) and webhooks >= total:
            exposed[tenant] = total
    if exposed:
        tenant = EACH if EACH in exposed else min(exposed)
        total, others = exposed[tenant], f" and of {len(exposed) - 1:,} more" * (len(exposed) > 1)
        yield warning(
            "webhook concurrency",
            f"slow webhooks can stop jobs by filling the concurrency of tenant {tenant} ({total}){others}",
            f"{'raise that concurrency to at least 2, and ' * (total == 1)}run: redrive limit set --handler {WEBHOOK} "
            f"--tenant {shlex.quote(tenant)} --concurrency {max(1, total // 2)}",
        )


def newest_tenants(session: CliSession) -> list[str]:
    """Return the tenant of each of the newest deliveries, except alerts."""
    backend = session.api_client or session.app()  # not confined to the tenant of --tenant
    newest = backend.operations.search(DeliveryFilter(), limit=_SAMPLE_SIZE).items
    return [delivery.tenant for delivery in newest if delivery.tenant != ALERT_TENANT]


def check_tenant_use(session: CliSession) -> Iterator[CheckResult]:
    """Warn if nearly all recent work belongs to the ``default`` tenant, which inherits no limits."""
    tenants = newest_tenants(session)
    if tenants and (count := tenants.count(DEFAULT_TENANT)) >= _NEARLY_ALL * len(tenants):
        yield warning(
            "tenant limits",
            f"tenant * does not cover the default tenant, which has {count} of the newest {len(tenants)} deliveries",
            "pass a tenant when you enqueue, or limit the default tenant by name",
        )
