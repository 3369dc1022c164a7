"""The database of each cleanup policy that stores archives or jobs, so that these outlive the policy.

An entry is a maintenance job, whose name contains the policy and its ``database`` setting without credentials.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from typing import Final

from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

_PREFIX: Final = "archives of "


def read_locations(ledger: Ledger) -> dict[str, str | None]:
    """Return each policy's database: a URL, ``env:NAME``, or None for the ledger's own. Blocks."""
    return dict(ledger.peek_sync(_entries))


def update_locations(ledger: Ledger, locations: Mapping[str, str | None], forget: Collection[str] = ()) -> None:
    """Store the databases of some policies, and delete those of the policies in ``forget``. Blocks."""

    def update(tx: Tx, now: int) -> None:
        for policy, database in _entries(tx):
            if policy in locations or policy in forget:
                tx.run(sql("maintenance_forget"), (_PREFIX + json.dumps([policy, database]),))
        for entry in sorted(locations.items()):
            tx.run(sql("maintenance_set"), (_PREFIX + json.dumps(entry), now))

    stored = read_locations(ledger) if locations or forget else {}
    if locations.items() - stored.items() or stored.keys() & forget:
        ledger.transact_sync(update, "maintenance")


def _entries(tx: Tx) -> list[tuple[str, str | None]]:
    jobs = tx.rows(sql("maintenance_jobs"), (f"{_PREFIX}%",))
    return [tuple(json.loads(job.removeprefix(_PREFIX))) for job, _ in jobs]
