"""Warnings about limits named ``*`` that restrict less than their users expect."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from redrive.cli.output import plural
from redrive.cli.session import CliSession
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.gates import EACH, Gate
from redrive.domain.handlers import ALERT_TENANT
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


def check_tenant_use(session: CliSession) -> Iterator[CheckResult]:
    """Warn if nearly all recent work belongs to the ``default`` tenant, which inherits no limits."""
    from redrive.ledger.queries.criteria import DeliveryFilter

    backend = session.api_client or session.app()  # not confined to the tenant of --tenant
    newest = backend.operations.search(DeliveryFilter(), limit=_SAMPLE_SIZE).items
    tenants = [delivery.tenant for delivery in newest if delivery.tenant != ALERT_TENANT]
    if tenants and (count := tenants.count(DEFAULT_TENANT)) >= _NEARLY_ALL * len(tenants):
        yield warning(
            "tenant limits",
            f"tenant * does not cover the default tenant, which has {count} of the newest {len(tenants)} deliveries",
            "pass a tenant when you enqueue, or limit the default tenant by name",
        )
