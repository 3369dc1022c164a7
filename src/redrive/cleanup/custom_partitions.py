"""Validate the partitions that a policy's ``divide`` function yields, and split those that are too large."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from itertools import islice
from typing import Any, Final
from uuid import UUID

from sqlalchemy import Connection

from redrive.cleanup.policy import Divide
from redrive.cleanup.rows import Rows, Scope
from redrive.domain.values import check_slug, utc_us
from redrive.errors import InvalidInput
from redrive.ledger.times import iso

CHUNK: Final = 1000
"""Tenants looked up per statement."""
MAX_KEY: Final = 64
_KNOWN: Final = frozenset({"key", "tenant", "since", "until"})


def partitions(db: Connection, rows: Rows, divide: Divide, cutoff_at: int) -> Iterator[dict[str, Any]]:
    """Yield the bounds of each partition, in the function's order.

    One with too many rows becomes several: ``2024``, ``2024+2``, ``2024+3``. Raises :class:`InvalidInput`.
    """
    found = divide(db, datetime.fromisoformat(iso(cutoff_at)))
    if not isinstance(found, Iterable):
        raise InvalidInput("divide must return an iterable", param="divide", hint="yield the partitions")
    given = map(_bounds, found)
    while chunk := list(islice(given, CHUNK)):
        tenants = {str(bounds["tenant"]) for bounds in chunk}
        asked = db.execute(*rows.named(Scope("", cutoff_at), keys=sorted(tenants))).all()
        known = {named: (spelled, has_many) for named, spelled, has_many in asked}
        for yielded in chunk:
            spelled, has_many = known[str(yielded["tenant"])]
            # The guard locks the tenant's name as the table spells it.
            bounds = yielded if spelled is None else {**yielded, "tenant": spelled}
            bounds |= rows.period_bounds(db, bounds["tenant"], cutoff_at)
            if not has_many:
                yield bounds
                continue
            for number, piece in enumerate(rows.pieces(db, Scope.of(bounds, cutoff_at)), 1):
                key = bounds["key"] if number == 1 else f"{bounds['key']}+{number}"
                yield {**bounds, "key": key, "after": piece.after, "upto": piece.upto}


def _bounds(given: object) -> dict[str, Any]:
    """Validate one yielded partition and convert it to bounds."""
    if not isinstance(given, Mapping) or not {"key", "tenant"} <= set(given) <= _KNOWN:
        raise InvalidInput(
            f"divide yielded {_shape(given)}; a partition has a key and a tenant, and may have since and until",
            param="divide",
            hint='for example, yield {"key": "2024", "tenant": "acme"}',
        )
    tenant = str(given["tenant"]) if isinstance(given["tenant"], UUID) else given["tenant"]
    if isinstance(tenant, bool) or not isinstance(tenant, str | int):
        raise InvalidInput(f"divide yielded a tenant of unsupported type {type(tenant).__name__}", param="divide")
    key = check_slug(given["key"], "a partition's key", max_length=MAX_KEY)
    since_at, until_at = (_instant(given.get(name), name) for name in ("since", "until"))
    if since_at is not None and until_at is not None and since_at >= until_at:
        raise InvalidInput(f"divide yielded {key}, whose since is not before its until", param="divide")
    return {"key": key, "tenant": tenant, "since_at": since_at, "until_at": until_at, "after": None, "upto": None}


def _instant(value: Any, name: str) -> int | None:
    found = None if value is None else utc_us(value, f"a partition's {name}")
    if found is not None and found < 0:
        raise InvalidInput(f"a partition's {name} is before 1970", param="divide", hint="omit it for an open range")
    return found


def _shape(given: object) -> str:
    """Describe a value's structure without revealing its content."""
    return (
        f"a mapping with {', '.join(sorted(map(str, given)))}" if isinstance(given, Mapping) else type(given).__name__
    )
