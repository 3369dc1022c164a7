"""Outcomes and log messages for failed broker requests."""

import logging
import time
from typing import Final

from redrive.brokers.broker import BrokerBlocked, BrokerError
from redrive.domain.outcome import Category, Flag, Outcome, OutcomeKind
from redrive.domain.units import SECOND

_log = logging.getLogger("redrive.bridge")
LOG_INTERVAL_S: Final = 30.0
INVALID: Final = Outcome(OutcomeKind.PERMANENT, Category.PAYLOAD_INVALID)
BLOCKED_RETRY_US: Final = 5 * SECOND
"""Interval between publish attempts while a broker accepts no messages."""
_EXPLANATIONS: Final = {
    Category.CONNECT: ("cannot connect to the broker", "check url, and that the broker is running"),
    Category.TLS: ("the TLS handshake failed", "check the host name and port; set ca_file for a private authority"),
    Category.CREDENTIAL_REFUSED: ("access was refused", "check the credentials and their permissions"),
    Category.REJECTED: ("the broker refused the request", "check the queue's limits and the broker's log"),
    Category.HTTP_429: ("the broker is throttling requests", "set a rate limit for this destination"),
    Category.HTTP_5XX: ("the broker reported an internal error", None),
    Category.TIMEOUT_SENT: ("the broker did not respond in time", "check the broker's load, or raise timeout"),
    Category.CONNECTION_LOST: ("the connection was lost", None),
}
_AMBIGUOUS: Final = frozenset({Category.HTTP_5XX, Category.TIMEOUT_SENT, Category.CONNECTION_LOST})
_UNSENT: Final = {Category.TIMEOUT_SENT: Category.TIMEOUT_UNSENT, Category.CONNECTION_LOST: Category.CONNECT}


def blocked_outcome(kind: OutcomeKind) -> Outcome:
    """Return an outcome that uses no attempt. If it is retryable, all workers also stop publishing to the queue."""
    return Outcome(
        kind,
        Category.THROTTLED,
        retry_after_us=BLOCKED_RETRY_US,
        flags=Flag.TOLD_TO_WAIT | Flag.SNOOZED,
        block_destination=True,
        error=BrokerBlocked.__name__,
    )


class BrokerErrorFactory:
    """Describes one queue's failures. A client's error text can contain credentials, so it is never included."""

    def __init__(self, name: str) -> None:
        self._name = name
        """The queue's name."""
        self._quiet_until: dict[str, float] = {}
        """For each error message, the monotonic time until which it is not logged again."""

    def error(self, category: Category, code: str) -> BrokerError:
        """Build an error from a category and an exception's class name or a broker's error code."""
        problem, hint = _EXPLANATIONS[category]
        return BrokerError(f"queue {self._name}: {problem} ({code})", category, hint=hint)

    def blocked(self, cause: str) -> BrokerBlocked:
        """Build the error for a broker that is short of memory or disk space."""
        return BrokerBlocked(self._name, cause)

    def unsupported(self, problem: str, hint: str) -> BrokerError:
        """Build the error for a server that redrive cannot use."""
        return BrokerError(f"queue {self._name}: {problem}", Category.POLICY, hint=hint)

    def log(self, error: BrokerError) -> None:
        """Log an error, unless it was logged within the last :data:`LOG_INTERVAL_S` seconds."""
        now = time.monotonic()
        if now >= self._quiet_until.get(error.message, now):
            self._quiet_until[error.message] = now + LOG_INTERVAL_S
            _log.warning("%s%s", error, f"; {error.hint}" if error.hint else "")

    def outcome(self, error: BrokerError, *, written: bool = False) -> Outcome:
        """Log a failed publish and return its outcome. ``written`` means that the message may have left the client."""
        self.log(error)
        if isinstance(error, BrokerBlocked):
            return blocked_outcome(OutcomeKind.RETRYABLE)
        if written and error.category in _AMBIGUOUS:
            return Outcome(OutcomeKind.UNKNOWN, error.category)
        return Outcome(OutcomeKind.RETRYABLE, _UNSENT.get(error.category, error.category), error=type(error).__name__)
