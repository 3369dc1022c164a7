"""Leases for tests that need no ledger."""

from typing import Any

from redrive.domain.delivery import Lease


def lease(seq: int, destination: str = "d", **fields: Any) -> Lease:
    empty = dict.fromkeys(Lease._fields)
    values = {
        "seq": seq,
        "tenant": "acme",
        "destination": destination,
        "started_at": seq,
        "handler": "job",
        "deadline_at": 0,
        **fields,
    }
    return Lease(**{**empty, **values})
