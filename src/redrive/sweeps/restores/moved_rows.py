"""Give restored rows the key that their tenant has after ``sweep move-tenant``. Its former key may be another's now."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any

from redrive.sweeps.archive_storage.archive_format import Part, RecordKey


def with_current_tenant(
    parts: Sequence[Part], tenant_columns: Mapping[str, set[str]], former_keys: Collection[str], tenant: str
) -> tuple[list[Part], dict[RecordKey, RecordKey]]:
    """Replace the former keys in each table's tenant columns.

    Also returns the stored key of each record by its new one, which differs if the tenant column is part of it.
    """

    def current(value: Any) -> Any:
        if str(value) not in former_keys:
            return value
        return int(tenant) if isinstance(value, int) and tenant.removeprefix("-").isdecimal() else tenant

    positions: list[list[int]] = []
    for part in parts:
        columns = tenant_columns[part.layout.table]
        positions.append([index for index, name in enumerate(part.layout.columns) if name in columns])
    # The rows of other tables end with a copy of their record's key.
    key_indexes = {
        index
        for part, own in zip(parts, positions, strict=True)
        for index, position in enumerate(part.layout.record)
        if position in own
    }
    moved_parts, stored_keys = [], dict[RecordKey, RecordKey]()
    for part, own in zip(parts, positions, strict=True):
        changed = {*own, *(part.layout.record[index] for index in key_indexes)}
        rows = [[current(value) if index in changed else value for index, value in enumerate(row)] for row in part.rows]
        moved_parts.append(replace(part, rows=[*rows]))
        stored_keys.update(zip(moved_parts[-1].records, part.records, strict=True))
    return moved_parts, stored_keys
