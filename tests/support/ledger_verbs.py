"""``cancel`` and ``retry`` for tests that have a ledger with its own clock, and no application."""

from typing import Any, Final

from redrive.domain.recovery_rules import RecoveryRules
from redrive.ledger.base import Ledger
from redrive.operations.cancel.entry import CancelMixin
from redrive.operations.deliveries.service import Operations
from redrive.operations.retry.entry import RetryMixin

ANY_DELIVERY: Final[dict[str, Any]] = {"accepted_since": "2000-01-01T00:00:00Z"}
"""A filter that matches everything, because an action refuses to run without one."""


class LedgerVerbs(CancelMixin, RetryMixin):
    """The operations, with the services that they need."""

    def __init__(self, ledger: Ledger) -> None:
        self.ledger, self.recovery, self.operations = ledger, RecoveryRules(), Operations(ledger)
