"""Warnings about limits that have other effects than their users expect."""

from __future__ import annotations

import contextlib
import math
import shlex
from collections.abc import Iterator, Mapping
from typing import Final

from redrive.cli.output import plural
from redrive.cli.session import CliSession
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.gates import EACH, Gate, GateKind, Limit
from redrive.domain.handlers import ALERT_TENANT, WEBHOOK
from redrive.errors import RedriveError
from redrive.ledger.checks import CheckResult, warning

_SAMPLE_SIZE: Final = 200
"""The number of the newest deliveries to examine."""
_NEARLY_ALL: Final = 0.95


def check_templates(session: CliSession) -> Iterator[CheckResult]:
    """Warn if a limit named ``*`` covers hardly any work, or if a running worker cannot enforce it."""
    from redrive.ledger.features import FIRST_USE_HINT, TENANT_CEILINGS
    from redrive.ledger.limits.inheritance import list_templates
    from redrive.ledger.limits.stored_gates import load_rows
    from redrive.ledger.stats.rollback import count_older_workers

    app = session.app()
    rows = app.ledger.read_sync(lambda tx: load_rows(tx, list_templates(tx)))
    templates = sorted(gate for gate, row in rows.items() if not row.limit.empty)
    if Gate.for_tenant(EACH) in (*templates, *(app.configured_limits or session.settings.limits or ())):
        yield from check_tenant_use(session)
    now, release = app.ledger.estimate(), TENANT_CEILINGS.release
    if templates and (count := app.ledger.read_sync(lambda tx: count_older_workers(tx, now, release))):
        names = ", ".join(map(str, templates))
        yield warning("limit enforcement", f"{plural(count, 'older worker')} can exceed {names}", FIRST_USE_HINT)


def check_earlier_templates(url: str) -> Iterator[CheckResult]:
    """Warn of each limit named ``*`` that an earlier release stored, until it ends rollback. Needs no migration."""
    from redrive.ledger.features import TENANT_CEILINGS
    from redrive.ledger.opening import unchecked_reader
    from redrive.ledger.statements import sql

    kinds = []
    with contextlib.suppress(RedriveError), unchecked_reader(url) as tx:  # an old ledger may lack either table
        kinds = [GateKind(kind).label for (kind,) in tx.rows(sql("gate_earlier_templates"))]
        if any(name == TENANT_CEILINGS.name for name, *_ in tx.rows(sql("features_used"))):
            return
    for kind in kinds:
        command = "redrive limit clear --tenant '*'" if kind == "tenant" else "redrive limit clear --destination '*'"
        yield warning(
            "earlier limit",
            f"the limit on {kind} * had no effect before 0.10.0, and the migration makes it active for each {kind}. "
            "Once a new worker has started, older workers cannot start",
            "to prevent this, remove the limit from your configuration, or run this before any new worker starts "
            f"(until you migrate, with the old release): {command}",
        )


def check_cleared_ceilings(session: CliSession) -> Iterator[CheckResult]:
    """Explain how to admit older workers again, once no limit remains that they would ignore."""
    from redrive.ledger.features import TENANT_CEILINGS
    from redrive.ledger.limits.stored_gates import list_rows
    from redrive.ledger.stats.rollback import read_limit

    ledger, feature = session.app().ledger, TENANT_CEILINGS.name
    if feature not in ledger.read_sync(lambda tx: read_limit(tx, ledger.estimate())).features:
        return
    if not any(row.origin and (row.gate.is_template or row.gate.handler) for row in ledger.read_sync(list_rows)):
        advice = (
            "to let older workers start again, check that no configuration has such a limit, and run this in the "
            "ledger's schema: DELETE FROM ledger_feature WHERE feature = 'tenant_ceilings'"
        )
        yield CheckResult("unused feature", f"no limit needs {feature} any more", "ok", advice)


def check_overrides(session: CliSession) -> Iterator[CheckResult]:
    """Warn of each configured limit that does not apply, because an operator has overridden it."""
    from redrive.ledger.limits.gate_names import ScopeFormatter
    from redrive.ledger.tx import Tx
    from redrive.operations.limits import Limits, list_overridden

    app = session.app()
    limits = Limits(app.ledger, app.configured_limits or session.settings.limits)

    def query(tx: Tx) -> list[CheckResult]:
        names = ScopeFormatter(tx)
        return [
            warning(
                "overridden limit",
                f"an operator's limit on {names.gate(gate)} overrides the configured one",
                f"to restore the configured limit, run: redrive limit clear {names.exact_options(gate)}",
            )
            for gate in list_overridden(tx, limits)
        ]

    yield from app.ledger.read_sync(query)


def check_limits(session: CliSession) -> Iterator[CheckResult]:
    """Warn of each stored or configured limit that is a pattern, and if webhooks can fill a tenant's limit."""
    from redrive.ledger.limits.gate_names import ScopeFormatter, pattern_error
    from redrive.ledger.tx import Tx
    from redrive.operations.limits import Limits, read_limits

    app = session.app()

    def query(tx: Tx) -> list[CheckResult]:
        limits, configured = read_limits(tx, Limits(app.ledger, app.configured_limits or session.settings.limits))
        errors = {gate: error for gate in limits if (error := pattern_error(tx, gate))}
        findings = []
        for gate, error in errors.items():
            command = f"redrive limit clear {ScopeFormatter(tx).exact_options(gate)}"
            removal = "remove it from the configuration" if gate in configured else f"run: {command}"
            findings.append(warning("limit pattern", error.message, f"{error.hint}. To delete this limit, {removal}"))
        return [*findings, *_check_webhook_concurrency({gate: limits[gate] for gate in limits.keys() - errors.keys()})]

    yield from app.ledger.read_sync(query)


def _check_webhook_concurrency(limits: Mapping[Gate, Limit]) -> Iterator[CheckResult]:
    """Warn if webhooks can fill a tenant's limit. Limits on destinations do not count: a tenant can add more."""

    def concurrency(gate: Gate) -> int | None:
        own = limits.get(gate, Limit())
        template = limits.get(gate.template, Limit()) if gate.template else Limit()
        return own.concurrency or own.inherited_from(template).concurrency

    all_webhooks = concurrency(Gate(GateKind.HANDLER, WEBHOOK)) or math.inf
    exposed = {}
    for tenant in {gate.subject for gate in limits if gate.kind is GateKind.TENANT}:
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
    from redrive.ledger.queries.criteria import DeliveryFilter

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
