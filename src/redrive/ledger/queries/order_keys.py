"""SQL for displaying and filtering by the names of locks and sequences.

Filters compare names, because a key's stored ID also depends on a tenant and destination, which a search may omit.
"""

from typing import Any, Final

import sqlalchemy as sa

from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.ledger.queries.filters import Clause
from redrive.ledger.queries.schema import order_member

_PARITY: Final = {"lock": "0", "sequence": "1"}
"""The lowest bit of a stored key ID, by filter field."""


def is_kind(member: Any, kind: str) -> Clause:
    """Build a condition that the ``order_member`` row with these columns is of a ``lock`` or of a ``sequence``."""
    condition: Clause = member.key_id.op("&")(sa.literal_column("1")) == sa.literal_column(_PARITY[kind])
    return condition


def key_columns(seq: sa.ColumnElement[Any]) -> list[sa.ColumnElement[Any]]:
    """Select the names of a delivery's lock and sequence, each of which may be NULL."""
    return [_key_name(seq, kind) for kind in _PARITY]


def filtered_keys(filters: DeadLetterFilter | DeliveryFilter) -> dict[str, str]:
    """Return the ``lock`` and ``sequence`` filters that are set."""
    return {kind: name for kind in _PARITY if (name := getattr(filters, kind)) is not None}


def key_clauses(seq: sa.ColumnElement[Any], filters: DeadLetterFilter | DeliveryFilter) -> list[Clause]:
    """Return the clauses for the lock and sequence filters. Each is one primary key lookup per delivery."""
    return [_key_name(seq, kind) == name for kind, name in filtered_keys(filters).items()]


def _key_name(seq: sa.ColumnElement[Any], kind: str) -> sa.ColumnElement[Any]:
    member = order_member.alias("member")
    query = sa.select(member.c.name).where(member.c.seq == seq, is_kind(member.c, kind))
    return query.correlate_except(member).scalar_subquery()
