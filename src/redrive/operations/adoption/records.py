"""The report of a change of a ledger's environment."""

from collections.abc import Mapping
from dataclasses import dataclass

from redrive.ledger.record_base import Record


@dataclass(frozen=True, slots=True, kw_only=True)
class EnvironmentChange(Record):
    """The preview or result of adopting a ledger, declaring it the original, or renaming its environment."""

    state: str
    """``preview``, ``done``, or ``unchanged`` for a ledger that already was the original."""
    ledger: str
    """The ledger's location, without the password."""
    previous_environment: str
    environment: str
    migrations: int
    """Number of schema migrations that are applied first. Until then, a preview cannot count the ledger's records."""
    counts: Mapping[str, int]
    """The active records by kind, such as ``deliveries``. An adoption stops them, and the other changes keep them."""
    swept_databases: tuple[str, ...] = ()
    """The databases in which an adoption stops sweeps and ``after_delete`` jobs."""
    queues: tuple[str, ...] = ()
    """The configured broker queues, which an adopted copy shares with the original unless their addresses differ."""
