"""Find the column or partition key for which PostgreSQL rejected a record, when its error does not name one."""

import json
from collections.abc import Sequence
from functools import cache, partial
from typing import Any

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.sweeps.archive_storage.archive_format import Part, escape_colons, query_catalog
from redrive.sweeps.database.tables import compose
from redrive.sweeps.restores.restore_conflicts import ConflictCause, ConflictKind, RowsRejected
from redrive.sweeps.restores.restore_schema import LiveSchema


class RejectionDiagnosis:
    """Examines rejected records. Call its methods after the failed statement was rolled back."""

    def __init__(self, db: Connection, schema: LiveSchema) -> None:
        self._db, self._schema = db, schema
        self._catalog = cache(partial(_read_pairs, db))
        self._last_rejected: tuple[str, str] | None = None

    def explain(self, parts: Sequence[Part], rejection: RowsRejected) -> ConflictCause:
        """Return the most specific cause for the rejection of one record, whose rows are in ``parts``."""
        cause, error = rejection.cause, getattr(rejection.__cause__, "orig", None)
        if (details := getattr(error, "diag", None)) is None:
            return cause
        if details.table_name is None:
            return self._rejected_value(parts) or cause
        lacks_partition = details.sqlstate == "23514" and details.constraint_name is None  # check_violation
        if lacks_partition and (key := self._catalog("partition_keys", cause.table).get(details.table_name)):
            detail = f"{details.table_name} is partitioned by {key}, and has no partition for the row"
            return cause._replace(detail=detail, specific_hint="create the missing partition, or a default one")
        return cause

    def _rejected_value(self, parts: Sequence[Part]) -> ConflictCause | None:
        columns = [(part, name) for part in parts for name in self._schema.written_columns(part.layout)]
        # A column that has rejected one record usually rejects the next.
        for part, name in sorted(columns, key=lambda pair: (pair[0].layout.table, pair[1]) != self._last_rejected):
            table = part.layout.table
            column_type = self._catalog("full_column_types", table)[name]
            values = json.dumps([{"value": value} for (value,) in part.values([name])])
            try:
                with self._db.begin_nested():
                    query = sa.text(compose("convert_values", type=escape_colons(column_type)))
                    self._db.execute(query, {"values": values})
            except sa.exc.DataError, sa.exc.IntegrityError:
                self._last_rejected = table, name
                detail = f"{name} now has the type {column_type}, which rejects the archived value"
                hint = f"give {name} a type that accepts it, or read the record with: redrive sweep export SWEEP"
                return ConflictCause(table, ConflictKind.REJECTED, detail, hint)
        return None


def _read_pairs(db: Connection, query: str, table: str) -> dict[str, Any]:
    return dict(map(tuple, query_catalog(db, query, table)))
