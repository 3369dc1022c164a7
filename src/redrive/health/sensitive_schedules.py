"""The check for schedules that were stored with a payload before their handler became sensitive."""

from collections.abc import Iterator

from redrive.ledger.base import Ledger
from redrive.ledger.checks import CheckResult, warning
from redrive.ledger.tables import tenant_schedules


def check_sensitive_schedules(ledger: Ledger) -> Iterator[CheckResult]:
    """Yield a warning for each sensitive handler whose tenants' schedules have a payload, including paused ones."""
    for handler, count in ledger.read_sync(tenant_schedules.count_unencrypted).items():
        yield warning(
            "schedules",
            f"{handler} is sensitive, so tenants' schedules that store its payload unencrypted do not run: {count:,}",
            "set each again without a payload, or delete it; to find them, run: redrive schedule list",
        )
