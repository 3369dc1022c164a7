"""The tables that only policies with ``archive`` or ``after_delete`` need in their swept database.

Times are microseconds since the Unix epoch, by the swept database's clock.
"""

from typing import Final

import sqlalchemy as sa
from sqlalchemy import JSON, BigInteger, Column, Connection, Identity, Index, Integer, MetaData, Table, Text
from sqlalchemy.dialects.postgresql import ARRAY, REGCLASS

from redrive.sweeps.policies.policy import RetentionPolicy

OPTIONAL: Final = MetaData()
_SERIAL: Final = BigInteger().with_variant(Integer(), "sqlite")
_SOURCE: Final = Integer().with_variant(REGCLASS(), "postgresql")
_LIST: Final = Text().with_variant(ARRAY(Text), "postgresql")

ARCHIVE: Final = Table(
    "redrive_archive",
    OPTIONAL,
    Column("number", _SERIAL, Identity(), primary_key=True),  # the order of deletion
    Column("id", Text, nullable=False, unique=True),
    Column("policy", Text, nullable=False),
    Column("sweep", Text, nullable=False),
    Column("tenant", Text, nullable=False),  # the current key, which a move changes
    Column("swept_table", Text, nullable=False),
    Column("after_delete", JSON(none_as_null=True)),  # the option's value at the time of the deletion
    Column("records", Integer, nullable=False),  # neither restored nor erased
    Column("held", Integer, nullable=False, default=0),
    Column("restored", Integer, nullable=False, default=0),
    Column("erased", Integer, nullable=False, default=0),
    Column("expires_at", BigInteger, nullable=False),
    Column("erased_at", BigInteger),
    Column("erase_at", BigInteger, key="due_at"),  # the next attempt to erase it; NULL once it is empty
    # The former keys, whose holds and pauses also apply. NULL until a batch of an earlier release has been migrated.
    Column("linked_tenants", JSON(none_as_null=True)),
    Column("held_by_other_tenants", Integer),  # among the held records
    # The records that legal holds kept from an erasure, as returned by StoredBatch.addresses.
    Column("pending_erasure", JSON(none_as_null=True)),
    Index("redrive_archive_sweep", "sweep", "number"),
    Index("redrive_archive_tenant", "tenant", "sweep", "number"),
    Index("redrive_archive_erase", "policy", "due_at"),
)
"""One row per archived batch. A record is a row of the swept table together with everything that its deletion changed.

The row contains no data besides the tenant's keys, and stays as evidence after the records are gone.
"""

ARCHIVE_PART: Final = Table(
    "redrive_archive_part",
    OPTIONAL,
    Column("archive", Text, primary_key=True),
    Column("position", Integer, primary_key=True, autoincrement=False),
    Column("layout", Text, nullable=False),
    Column("data", Text, nullable=False),  # empty, unless 0.6.0 wrote the part and it has not been migrated
    Column("id", BigInteger),  # this column and the following ones are NULL until then
    Column("table_name", Text),
    Column("source", _SOURCE),  # the table on PostgreSQL, even after it is renamed
    Index("redrive_archive_part_id", "id", unique=True),
    Index("redrive_archive_part_source", "source", "table_name"),
)
"""Describes the rows that one statement of a batch deleted or reset. It is deleted with the last of them.

On PostgreSQL this is a view. Like the other two, it computes ``source``, because a stored OID would not survive a dump.
"""

ARCHIVE_ROW: Final = Table(
    "redrive_archive_row",
    OPTIONAL,
    Column("part", BigInteger, primary_key=True),
    Column("number", Integer, primary_key=True),
    Column("source", _SOURCE),
    Column("deleted_from", Text),  # NULL if only a reference was reset
    Column("columns", _LIST, nullable=False),  # the part's column names on PostgreSQL, and their tags on SQLite
    Column("cells", _LIST, nullable=False),
    implicit_returning=False,
)
"""One row per archived row. See ``archive_values.py`` and ``archive_storage/archive_keys.py``.

On PostgreSQL this is a view of the rows whose ``columns`` the current role can read in ``source``.
"""

OUTBOX: Final = Table(
    "redrive_outbox",
    OPTIONAL,
    Column("id", Text, primary_key=True),
    Column("policy", Text, nullable=False),
    Column("sweep", Text, nullable=False),
    Column("tenant", Text, nullable=False),
    Column("handler", Text, nullable=False),
    Column("jobs", Integer, nullable=False),
    Column("payloads", JSON, nullable=False),  # no row's values, except in 0.6.0: see archive_storage/outbox.py
    Column("due_at", BigInteger, nullable=False),  # the next attempt to relay it
    Index("redrive_outbox_due", "policy", "due_at"),
    Index("redrive_outbox_tenant", "tenant"),
    Index("redrive_outbox_handler", "handler"),
)
"""The ``after_delete`` jobs of committed deletions, until they are on the ledger."""

NO_INLINE_JOBS: Final = {"handler": "", "payloads": {}}
"""The values of the ``OUTBOX`` columns in which 0.6.0 stored jobs. An entry with a handler needs migrating."""

OUTBOX_PAYLOAD: Final = Table(
    "redrive_outbox_payload",
    OPTIONAL,
    Column("entry", Text, sa.ForeignKey(OUTBOX.c.id, ondelete="CASCADE"), primary_key=True),
    Column("handler", Text, nullable=False),
    Column("source", _SOURCE),
    Column("columns", JSON().with_variant(ARRAY(Text), "postgresql")),
    Column("payloads", JSON, nullable=False),  # by the job's idempotency key
)
"""The jobs of an outbox entry. On PostgreSQL this is a view, like ``ARCHIVE_ROW``."""

ARCHIVE_SOURCE: Final = Table("redrive_archive_source", MetaData())
"""The tables whose readers the archive follows, on PostgreSQL. See :mod:`redrive.sweeps.archives.archive_access`."""


def tables_for(policy: RetentionPolicy) -> list[Table]:
    """Return the optional tables that a policy needs."""
    return OPTIONAL.sorted_tables if policy.archive_us is not None or policy.after_delete else []


def are_installed(db: Connection) -> bool:
    """Return whether the optional tables exist."""
    return sa.inspect(db).has_table(ARCHIVE.name)
