"""The holders of old PostgreSQL snapshots, which stop VACUUM from removing dead rows and so slow down claims."""

from typing import Final, Literal, NamedTuple

from redrive.domain.units import SECOND
from redrive.ledger.statements import sql
from redrive.ledger.times import format_span
from redrive.ledger.tx import Tx

OLD_S: Final = 60
"""Age in seconds from which a snapshot is reported."""
OLD_TRANSACTIONS: Final = 10_000
"""Age in transactions from which a snapshot is reported, if its age in seconds is unknown."""
_LISTED: Final = 5


class SnapshotHolder(NamedTuple):
    """A session, standby, replication slot or prepared transaction that holds a snapshot."""

    kind: Literal["session", "standby", "replication_slot", "prepared_transaction"]
    name: str
    """The application name, slot name or transaction identifier."""
    pid: int | None
    user: str | None
    transactions: int
    """Number of transactions that have started since the snapshot was taken."""
    seconds: int | None
    database: str | None = None
    """The holder's database, unless it is the ledger's."""

    @property
    def is_old(self) -> bool:
        """Whether the snapshot is old enough to report. On a database without writes, it does no harm."""
        if self.seconds is None:
            return self.transactions >= OLD_TRANSACTIONS
        return self.seconds >= OLD_S and self.transactions > 0

    @property
    def description(self) -> str:
        """The holder and the age of its snapshot."""
        details = [f"process {self.pid}" if self.pid else "", f"user {self.user!r}" if self.user else ""]
        details.append(f"database {self.database!r}" if self.database else "")
        details.append("" if self.seconds is None else f"open for {format_span(self.seconds * SECOND)}")
        details.append(f"{self.transactions:,} transactions old")
        name = f" {self.name!r}" if self.name else ""
        return f"{self.kind.replace('_', ' ')}{name} ({', '.join(filter(None, details))})"

    @property
    def advice(self) -> str:
        """How to release the snapshot."""
        literal = "'" + self.name.replace("'", "''") + "'"
        return {
            "session": f"let its transaction finish, or call pg_terminate_backend({self.pid})",
            "standby": "end the long query on the standby, or turn off its hot_standby_feedback",
            "replication_slot": "end the long query on its standby or, if the slot is abandoned, call "
            f"pg_drop_replication_slot({literal})",
            "prepared_transaction": f"run COMMIT PREPARED {literal} or ROLLBACK PREPARED {literal}",
        }[self.kind]


def old_snapshots(tx: Tx) -> tuple[SnapshotHolder, ...]:
    """Return the holders of up to five old snapshots, oldest first. SQLite cannot identify its readers."""
    if tx.dialect == "sqlite":
        return ()
    holders = map(SnapshotHolder._make, tx.rows(sql("snapshot_holders")))
    return tuple(holder for holder in holders if holder.is_old)[:_LISTED]
