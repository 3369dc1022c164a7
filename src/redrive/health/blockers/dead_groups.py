"""The unacknowledged dead letters by cause. Alerts read all of them, the old ones from a stored summary."""

from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from redrive.domain.delivery import ReasonCode
from redrive.domain.failure_cause import FailureCause
from redrive.domain.handlers import ALERT
from redrive.domain.identity import to_text
from redrive.domain.units import HOUR
from redrive.health.failures.old_letters import fingerprint, old_before, read_summary
from redrive.ledger.statements import ALL_ROWS, sql
from redrive.ledger.stats.duties import ALERT_SURVEY
from redrive.ledger.stats.failures import destination_names
from redrive.ledger.tx import Tx

_PART: Final = "old_groups.2"
_ALL_TIME: Final = (-(2**62), 2**62)


class DeadGroup(NamedTuple):
    """The unacknowledged dead letters of one cause or, if its handler is empty, of all customers' endpoints."""

    cause: FailureCause
    location: str | None
    """The location of the newest dead letter, with its line."""
    size: int
    since_at: int
    destination_name: str | None
    owner: str | None
    failed_at: int
    """The earliest time of failure, which for an imported message is before ``since_at``."""
    tenant: str | None
    """The tenant, if there is only one."""
    newest_seq: int
    newest_letter: int
    last_died_at: int
    newest_id: str

    def merge(self, older: DeadGroup) -> DeadGroup:
        """Add older dead letters with the same cause."""
        return self._replace(
            size=self.size + older.size,
            since_at=min(self.since_at, older.since_at),
            failed_at=min(self.failed_at, older.failed_at),
            tenant=self.tenant if self.tenant == older.tenant else None,
        )


def read_groups(tx: Tx, tenant: str | None, cap: int, *, merge_endpoints: bool = True) -> list[DeadGroup]:
    """Group the newest ``cap`` dead letters of one tenant or of all. The group with the newest comes first."""
    return _merge(map(_to_group, _read_rows(tx, _ALL_TIME, tenant, cap, merge_endpoints)))


def read_all_groups(tx: Tx, now: int) -> list[DeadGroup]:
    """Return :func:`read_groups` for all tenants, without a cap."""
    stored = read_summary(tx, now, _PART)
    if not stored or stored["fingerprint"] != _read_fingerprint(tx, now):
        return read_groups(tx, None, ALL_ROWS)
    groups = _merge(map(_to_group, stored["rows"] + _read_rows(tx, (old_before(now), _ALL_TIME[1]))))
    names = destination_names(tx, {group.cause.destination or "" for group in groups})
    current = ((group, names.get(group.cause.destination or "", (None, None))) for group in groups)
    return [group._replace(owner=owner, destination_name=name) for group, (owner, name) in current]


def summarize_old_groups(tx: Tx, now: int) -> dict[str, object]:
    """Return the summary to store, unless the stored one is still valid. It is empty if no worker sends alerts."""
    stored = read_summary(tx, now, _PART)
    if not any(at > now - HOUR for (at,) in tx.rows(sql("maintenance_ran"), (ALERT_SURVEY,))):
        return {} if stored == {} else {_PART: {}}
    current = _read_fingerprint(tx, now)
    if stored and stored["fingerprint"] == current:
        return {}
    return {_PART: {"fingerprint": current, "rows": _read_rows(tx, (_ALL_TIME[0], old_before(now)))}}


def _read_fingerprint(tx: Tx, now: int) -> str:
    return fingerprint(list(tx.rows(sql("letters_old"), (old_before(now), ReasonCode.CUSTOMER.value))[0]))


def _read_rows(
    tx: Tx, period: tuple[int, int], tenant: str | None = None, cap: int = ALL_ROWS, merge_endpoints: bool = True
) -> list[list[Any]]:
    params = (tenant, ReasonCode.CUSTOMER.value, cap, ALERT, int(merge_endpoints), *period)
    return [[*row, to_text("dlv", bytes(raw_id))] for *row, raw_id in tx.rows(sql("letters_unacknowledged"), params)]


def _to_group(row: list[Any]) -> DeadGroup:
    return DeadGroup(FailureCause.of(*row[:7]), *row[6:])


def _merge(parts: Iterable[DeadGroup]) -> list[DeadGroup]:
    groups: dict[FailureCause, DeadGroup] = {}
    for part in sorted(parts, key=lambda part: -part.newest_letter):
        groups[part.cause] = groups[part.cause].merge(part) if part.cause in groups else part
    return list(groups.values())
