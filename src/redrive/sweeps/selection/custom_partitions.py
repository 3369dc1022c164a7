"""Validate the partitions that a policy's ``divide`` function yields, and split those that are too large."""

from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from itertools import islice
from typing import Any, Final
from uuid import UUID

from sqlalchemy import Connection

from redrive.domain.values import check_slug, utc_us
from redrive.errors import InvalidInput
from redrive.ledger.times import format_iso
from redrive.sweeps.policies.policy import Divide
from redrive.sweeps.policies.scope import Scope
from redrive.sweeps.selection.rows import Rows

CUSTOM_PARTITIONED: Final = "divided"
"""``SWEEP.listed`` of a sweep that the application divides: all of its partitions are listed when it begins."""
CHUNK_SIZE: Final = 1000
"""Tenants looked up per statement."""
MAX_KEY: Final = 64
_PARTITION_KEYS: Final = frozenset({"key", "tenant", "since", "until"})


def partitions(db: Connection, rows: Rows, divide: Divide, cutoff_at: int) -> Iterator[dict[str, Any]]:
    """Yield the bounds of each partition (range of rows) that the application's ``divide`` function defines, in order.

    One with too many rows becomes several: ``2024``, ``2024+2``, ``2024+3``. Raises :class:`InvalidInput`.
    """
    raw_partitions = divide(db, datetime.fromisoformat(format_iso(cutoff_at)))
    if not isinstance(raw_partitions, Iterable):
        raise InvalidInput("divide must return an iterable", param="divide", hint="yield the partitions")
    all_bounds = map(_parse_bounds, raw_partitions)
    while chunk := list(islice(all_bounds, CHUNK_SIZE)):
        tenants = {str(bounds["tenant"]) for bounds in chunk}
        tenant_rows = db.execute(*rows.tenant_lookup_query(Scope("", cutoff_at), keys=sorted(tenants))).all()
        tenant_info = {tenant: (stored_name, needs_split) for tenant, stored_name, needs_split in tenant_rows}
        for yielded_bounds in chunk:
            stored_name, needs_split = tenant_info[str(yielded_bounds["tenant"])]
            # Use the table's spelling of the tenant, because the advisory lock against new legal holds is keyed by it.
            bounds = yielded_bounds if stored_name is None else {**yielded_bounds, "tenant": stored_name}
            bounds |= rows.period_bounds(db, bounds["tenant"], cutoff_at)
            if not needs_split:
                yield bounds
                continue
            for number, piece in enumerate(rows.split_scope(db, Scope.for_partition(bounds, cutoff_at)), 1):
                key = bounds["key"] if number == 1 else f"{bounds['key']}+{number}"
                yield {**bounds, "key": key, "after": piece.after, "upto": piece.upto}


def _parse_bounds(partition: object) -> dict[str, Any]:
    """Validate one yielded partition and convert it to bounds."""
    if not isinstance(partition, Mapping) or not {"key", "tenant"} <= set(partition) <= _PARTITION_KEYS:
        raise InvalidInput(
            f"divide yielded {_describe_shape(partition)}; "
            "a partition has a key and a tenant, and may have since and until",
            param="divide",
            hint='for example, yield {"key": "2024", "tenant": "acme"}',
        )
    tenant = str(partition["tenant"]) if isinstance(partition["tenant"], UUID) else partition["tenant"]
    if isinstance(tenant, bool) or not isinstance(tenant, str | int):
        raise InvalidInput(f"divide yielded a tenant of unsupported type {type(tenant).__name__}", param="divide")
    key = check_slug(partition["key"], "a partition's key", max_length=MAX_KEY)
    since_at, until_at = (_parse_time_us(partition.get(name), name) for name in ("since", "until"))
    if since_at is not None and until_at is not None and since_at >= until_at:
        raise InvalidInput(f"divide yielded {key}, whose since is not before its until", param="divide")
    return {"key": key, "tenant": tenant, "since_at": since_at, "until_at": until_at, "after": None, "upto": None}


def _parse_time_us(value: Any, name: str) -> int | None:
    timestamp_us = None if value is None else utc_us(value, f"a partition's {name}")
    if timestamp_us is not None and timestamp_us < 0:
        raise InvalidInput(f"a partition's {name} is before 1970", param="divide", hint="omit it for an open range")
    return timestamp_us


def _describe_shape(value: object) -> str:
    """Describe a value's structure without revealing its content."""
    return (
        f"a mapping with {', '.join(sorted(map(str, value)))}" if isinstance(value, Mapping) else type(value).__name__
    )
