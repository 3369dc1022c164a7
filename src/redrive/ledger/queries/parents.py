"""The chain of jobs that led to a job."""

from itertools import takewhile
from typing import Any, Final

from redrive.domain.identity import to_text
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

MAX_ANCESTORS: Final = 100


def describe_parent(tx: Tx, seq: int, *, all_tenants: bool) -> tuple[str, dict[str, Any]]:
    """Return a suffix and facts for a job's first timeline entry. Both are empty unless a handler enqueued the job.

    Without ``all_tenants``, only ancestors known to belong to the job's tenant are revealed.
    """
    (parent, handler, tenant), *ancestors = tx.rows(sql("ancestors"), (seq, MAX_ANCESTORS))
    handlers = [row[1] for row in takewhile(lambda row: all_tenants or row[2] == tenant, ancestors)]
    if parent is None or not (handlers or all_tenants):
        return "", {}
    parent_id, repeat_count = to_text("dlv", bytes(parent)), handlers.count(handler)
    text = f"; enqueued by job {parent_id}" + (f" ({handlers[0]})" if handlers else "")
    if repeat_count:
        qualifier = "at least " if len(handlers) == MAX_ANCESTORS else ""
        text += (
            f"; {handler} has re-enqueued itself {qualifier}{'once' if repeat_count == 1 else f'{repeat_count} times'}"
        )
    return text, {"parent_delivery": parent_id, "re_enqueues": repeat_count}
