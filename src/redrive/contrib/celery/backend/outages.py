"""Reports an unavailable ledger in the way that Celery reports an unavailable broker."""

import contextlib
from collections.abc import Iterator

from kombu.exceptions import OperationalError

from redrive.errors import LedgerUnavailable


class LedgerOperationalError(LedgerUnavailable, OperationalError):  # type: ignore[misc]
    """The ledger is unavailable. Code that catches Celery's ``OperationalError`` around a send catches this too."""


@contextlib.contextmanager
def as_broker_outage() -> Iterator[None]:
    """Turn :class:`LedgerUnavailable` into :class:`LedgerOperationalError`."""
    try:
        yield
    except LedgerUnavailable as error:
        raise LedgerOperationalError(error.message, param=error.param, hint=error.hint) from error
