"""The reasons why an archived record cannot be restored, and how to resolve each of them."""

import enum
from typing import Final, NamedTuple


class ConflictKind(enum.StrEnum):
    """The reason why a record cannot be restored."""

    KEY_REUSED = "key_reused"
    UNIQUE_VIOLATION = "unique_violation"
    PARENT_MISSING = "parent_missing"
    PARENT_REPLACED = "parent_replaced"
    OTHER_TENANT = "other_tenant"
    TABLE_DROPPED = "table_dropped"
    COLUMN_DROPPED = "column_dropped"
    COLUMN_ADDED = "column_added"
    VALUE_CHANGED = "value_changed"
    ROW_ADDED = "row_added"
    REJECTED = "rejected"
    ERASURE_REQUESTED = "erasure_requested"


SKIP_HINT: Final = "pass --triggers skip"
ORPHAN_HINT: Final = "insert the missing rows, or pass --allow-incomplete to restore the reference unchanged"
_HINTS: Final = {
    ConflictKind.KEY_REUSED: "give the live row another key, or read the record with: redrive sweep export SWEEP",
    ConflictKind.UNIQUE_VIOLATION: "change or delete the live row that has the same value",
    ConflictKind.PARENT_MISSING: "restore the missing rows first, then repeat this restore before the archive expires; "
    "if they are gone, --allow-incomplete clears a nullable reference",
    ConflictKind.PARENT_REPLACED: "give the live row another key, then restore the sweep that archived the original",
    ConflictKind.OTHER_TENANT: "the key may have been reused; pass --allow-cross-tenant only if these rows belong "
    "together",
    ConflictKind.VALUE_CHANGED: "give the column a type that can store the archived value",
    ConflictKind.ROW_ADDED: SKIP_HINT,
    ConflictKind.REJECTED: "change the constraint or column type to accept the archived row, or correct --value",
    ConflictKind.ERASURE_REQUESTED: "if the hold's case needs the record, read it with: redrive sweep export SWEEP",
}


class ConflictCause(NamedTuple):
    """A conflict, which may apply to many records. It never contains row data."""

    table: str
    kind: ConflictKind
    detail: str
    specific_hint: str | None = None

    @property
    def hint(self) -> str:
        """The action or option that resolves the conflict."""
        return self.specific_hint or _HINTS[self.kind]


class RowsRejected(Exception):
    """The database did not accept some archived rows."""

    def __init__(self, cause: ConflictCause) -> None:
        super().__init__(cause)
        self.cause = cause


def not_valid_cause(table: str, kind: ConflictKind, constraint: str) -> ConflictCause:
    """Describe the violation of a constraint that PostgreSQL has checked only for rows written since it was added."""
    hint = f"drop the constraint {constraint} of {table}, repeat the restore, and add the constraint again as NOT VALID"
    return ConflictCause(table, kind, f"violates {constraint}, which is NOT VALID and exempts only existing rows", hint)
