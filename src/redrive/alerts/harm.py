"""The work that an incident has harmed, which keeps its alert open after the health report stops listing it."""

from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from redrive.domain.delivery import ReasonCode
from redrive.domain.failure_cause import FailureCause
from redrive.domain.handlers import ALERT
from redrive.domain.identity import derive_id, from_text, to_text
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx, int_array

ENDPOINTS: Final = "endpoints"
"""The ID of the scope that contains all customers' endpoints, in the conditions that release 0.9.0 stored."""


class Example(NamedTuple):
    """A delivery that a blocker has named."""

    scopes: list[str]
    died_at: int
    """The time of its unacknowledged dead letter, or 0."""
    is_unsettled: bool
    """Whether it is unfinished, or dead and unacknowledged. A failure at a customer's endpoint does not count."""
    cause: str = ""
    """A hash of its last failure's cause."""


class FailedWork(NamedTuple):
    """Deliveries that have failed, and have not succeeded, been cancelled or been acknowledged since."""

    scopes: list[str]
    is_replayed: bool
    first_due_at: int
    last_failed_at: int


def scope_id(kind: str, name: str, tenant: str | None) -> str:
    """Return a hash of a scope, which can be stored without naming a tenant."""
    return derive_id("blocker", kind, name, tenant or "")[:6].hex()


def _scopes(handler: str, destination: str, tenant: str, is_endpoint: bool) -> list[str]:
    if is_endpoint:  # some customer's receiver is always failing, which must not keep wider alerts open
        return [ENDPOINTS, scope_id("destination", destination, tenant)]
    names = {"handler": handler, "destination": destination, "tenant": tenant}
    return [scope_id(kind, name, owner) for kind, name in names.items() if name for owner in (None, tenant)]


def find_seqs(tx: Tx, delivery_ids: Collection[str]) -> list[int]:
    """Return the seqs of the deliveries that are known."""
    raw_ids = b"".join(from_text("dlv", text) for text in delivery_ids)
    return [seq for (seq,) in tx.rows(sql("identities_among"), (raw_ids,))] if raw_ids else []


def read_examples(tx: Tx, delivery_ids: Collection[str]) -> dict[str, Example]:
    """Return the deliveries that still exist, by ID."""
    if not delivery_ids:
        return {}
    rows = tx.rows(sql("alert_examples"), (int_array(tx, find_seqs(tx, delivery_ids)),))
    return {
        to_text("dlv", bytes(raw_id)): Example(
            scopes=_scopes(handler, destination, tenant, is_endpoint),
            died_at=died_at or 0,
            is_unsettled=bool(is_unfinished or died_at) and not (is_endpoint and category),
            cause=scope_id("cause", repr(FailureCause.of(handler, destination, None, category, *failure)), None),
        )
        for raw_id, handler, destination, tenant, is_endpoint, is_unfinished, category, died_at, *failure in rows
    }


def read_failed_work(tx: Tx, since_at: int) -> list[FailedWork]:
    """Return all the work that has failed since a time. This reads the whole backlog."""
    rows = tx.rows(sql("alert_failed_work"), (since_at, ReasonCode.CUSTOMER.value, ALERT))
    return [FailedWork(_scopes(*row[:4]), *row[4:]) for row in rows]


def read_outcomes(tx: Tx, period: Sequence[int], examples: Collection[str]) -> list[str]:
    """Return how a period's dead letters with the examples' causes were settled. This scans all dead letters."""
    rows = tx.rows(sql("alert_dead_outcomes"), (*period, int_array(tx, find_seqs(tx, examples))))
    causes = {FailureCause.of(*failure) for _, is_example, *failure in rows if is_example}
    return sorted({outcome for outcome, _, *failure in rows if outcome and FailureCause.of(*failure) in causes})
