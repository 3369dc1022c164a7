"""The transactional outbox of ``after_delete`` jobs.

The ledger may be another database, so a deletion writes its jobs to a table in the swept database, and workers relay
them. Each job's idempotency key is stored with it, which makes repeating a relay harmless.
"""

import json
import re
import secrets
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, Final, NamedTuple

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.sweeps.archive_storage.archive_format import Part
from redrive.sweeps.database.archive_tables import NO_INLINE_JOBS, OUTBOX, OUTBOX_PAYLOAD
from redrive.sweeps.database.tables import own_time
from redrive.sweeps.policies.policy import AfterDelete

_CHECKED: Final = " after a reuse check"
"""Follows the handler in some entries that 0.9.0 to 1.0.0rc1 wrote."""
_JOB_KEY: Final = re.compile(r"([^:]+):[^/]+/[0-9a-f]{32}/[0-9]+")
REPLACEMENT: Final = "/withheld"
"""Follows a job's idempotency key in the key of its held replacement."""
WRITTEN_AT: Final = sa.cast(OUTBOX.c.payloads["written_at"].as_string(), sa.BigInteger)
"""When an entry was written. NULL if a release before 0.9.0 wrote it."""


class ReuseLookup(NamedTuple):
    """Columns in which another row may have a job's values. The order of the fields is a stored format."""

    table: str
    columns: tuple[str, ...]
    fields: tuple[str | None, ...]
    """For each column, the payload's field with its value, or None for the job's tenant."""
    is_key: bool

    def __str__(self) -> str:
        return f"{self.table}({', '.join(self.columns)})"


class OutboxEntry(NamedTuple):
    """The jobs of one handler for some rows of a batch."""

    id: str
    policy: str
    sweep: str
    tenant: str
    handler: str
    payloads: dict[str, dict[str, Any]]
    """By the job's idempotency key."""
    lookups: tuple[ReuseLookup, ...]
    check_reuse: bool | tuple[str, ...] = True
    """The setting for a worker that does not have the job's policy."""
    is_planned: bool = True
    """False if a release before 0.9.0 wrote the entry, so that its lookups are unknown."""
    has_former_tenant: bool = False
    """Whether the jobs have a key that their tenant has given up, so that their files may have moved."""

    @property
    def fields(self) -> frozenset[str]:
        """The names in each payload."""
        return frozenset(next(iter(self.payloads.values()), ()))

    @property
    def kind(self) -> tuple[object, ...]:
        """Equal for the entries whose jobs can be checked together."""
        return self.policy, self.handler, self.fields, self.lookups, self.check_reuse, self.has_former_tenant


def add(
    db: Connection,
    origin: Mapping[str, str],
    job: AfterDelete,
    part: Part,
    lookups: Sequence[ReuseLookup],
    *,
    has_former_tenant: bool = False,
) -> OutboxEntry:
    """Write one job for each row of ``part``. ``origin`` has the policy, sweep and tenant."""
    entry_id, now = secrets.token_hex(16), own_time(db)
    payloads = {
        f"{origin['sweep']}/{entry_id}/{number}": {name: document[name] for name in job.columns}
        for number, document in enumerate(map(part.layout.document, part.rows), 1)
    }
    entry = {"id": entry_id, **origin, **NO_INLINE_JOBS, "jobs": len(payloads), "due_at": now}
    details = {"written_at": now, "lookups": lookups, "has_former_tenant": has_former_tenant}
    db.execute(sa.insert(OUTBOX), {**entry, "payloads": details})
    jobs = {"entry": entry_id, "handler": job.handler, "payloads": payloads}
    db.execute(sa.insert(OUTBOX_PAYLOAD), {**jobs, "source": part.source, "columns": list(job.columns)})
    return OutboxEntry(
        entry_id, origin["policy"], origin["sweep"], origin["tenant"], job.handler, payloads, tuple(lookups)
    )._replace(has_former_tenant=has_former_tenant)


def has_handler(handlers: Collection[str]) -> sa.ColumnElement[bool]:
    """Test whether a row of ``OUTBOX`` has jobs for one of ``handlers``."""
    handler = sa.select(OUTBOX_PAYLOAD.c.handler).where(OUTBOX_PAYLOAD.c.entry == OUTBOX.c.id).scalar_subquery()
    return handler.in_([name + suffix for name in handlers for suffix in ("", _CHECKED)])


def read(db: Connection, header: sa.Row[Any]) -> OutboxEntry:
    """Load the jobs of a row of ``OUTBOX``."""
    jobs = db.execute(sa.select(OUTBOX_PAYLOAD).where(OUTBOX_PAYLOAD.c.entry == header.id)).one()
    lookups = _parse_lookups(header.payloads.get("lookups", ()))
    handler = jobs.handler.removesuffix(_CHECKED)
    entry = OutboxEntry(header.id, header.policy, header.sweep, header.tenant, handler, jobs.payloads, lookups)
    has_former_tenant = header.payloads.get("has_former_tenant", False)
    return entry._replace(is_planned="lookups" in header.payloads, has_former_tenant=has_former_tenant)


def mark_former_tenant(db: Connection, tenants: Collection[str], is_moved: Callable[[str], bool]) -> None:
    """Make the relay withhold the jobs of some tenants, in the policies for which ``is_moved`` returns true."""
    query = sa.select(OUTBOX).where(OUTBOX.c.tenant.in_(tenants)).order_by(OUTBOX.c.id).with_for_update()
    for header in db.execute(query).all():
        if is_moved(header.policy):
            details = {**header.payloads, "has_former_tenant": True}
            db.execute(sa.update(OUTBOX).where(OUTBOX.c.id == header.id).values(payloads=details))


def is_marked(db: Connection, entry_id: str) -> bool:
    """Lock an entry, and return its present ``has_former_tenant``. False if it has been deleted."""
    details = db.scalar(sa.select(OUTBOX.c.payloads).where(OUTBOX.c.id == entry_id).with_for_update())
    return bool(details and details.get("has_former_tenant"))


def policy_of_key(key: str | None) -> str | None:
    """Return the policy in a job's idempotency key, or None if :func:`add` did not create the key."""
    return match[1] if (match := _JOB_KEY.fullmatch(key or "")) else None


def encode_stamp(entry: OutboxEntry, checked_at: int) -> str:
    """Return the text with which an enqueued job's reuse check can be repeated. It is a stored format."""
    return json.dumps([checked_at, entry.policy, entry.tenant, entry.handler, entry.lookups, entry.check_reuse])


def decode_stamp(stamp: str) -> tuple[OutboxEntry, int]:
    """Return an entry without ID, sweep and jobs, and the time of the check."""
    checked_at, policy, tenant, handler, lookups, setting = json.loads(stamp)
    setting = setting if isinstance(setting, bool) else tuple(setting)
    return OutboxEntry("", policy, "", tenant, handler, {}, _parse_lookups(lookups), setting), checked_at


def _parse_lookups(rows: Sequence[Any]) -> tuple[ReuseLookup, ...]:
    return tuple(ReuseLookup(table, tuple(columns), tuple(fields), is_key) for table, columns, fields, is_key in rows)


def group_by_kind(entries: Sequence[OutboxEntry]) -> list[list[OutboxEntry]]:
    """Group the entries whose jobs can be checked together."""
    groups: dict[object, list[OutboxEntry]] = {}
    for entry in entries:
        groups.setdefault(entry.kind, []).append(entry)
    return list(groups.values())
