"""The audited read of the arguments of a page of jobs."""

import json
from collections.abc import Sequence
from typing import Final

from redrive.access import lookup
from redrive.domain.argument_summary import PREFIX_BYTES, summarize_arguments
from redrive.domain.identity import to_text
from redrive.domain.sensitive import is_encrypted
from redrive.errors import InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tx import Row, Tx, int_array

_MAX_JOBS: Final = 1000


def read_arguments(ledger: Ledger, delivery_ids: Sequence[str], actor: str | None) -> dict[str, str]:
    """Summarize jobs' payloads, which are read in one query and recorded in one audit entry."""
    if isinstance(delivery_ids, str) or len(delivery_ids) > _MAX_JOBS:
        raise InvalidInput(f"deliveries must be a list of at most {_MAX_JOBS:,} delivery IDs", param="deliveries")

    def query(tx: Tx) -> Sequence[Row]:
        seqs = lookup.resolve_deliveries(tx, "library" if actor is None else actor, delivery_ids)
        return tx.rows(sql("payload_prefixes"), (int_array(tx, seqs), PREFIX_BYTES))

    summaries = {
        to_text("dlv", bytes(raw_id)): summary
        for raw_id, content_type, prefix in ledger.read_sync(query)
        if (summary := _summarize(content_type, prefix))
    }
    if summaries and actor is not None:
        viewed = json.dumps({"jobs": len(summaries), "deliveries": list(summaries)})
        ledger.transact_sync(
            lambda tx, now: append_audit(tx, now, actor, "delivery.arguments_viewed", "jobs", after=viewed)
        )
    return summaries


def _summarize(content_type: str, prefix: bytes | None) -> str | None:
    if is_encrypted(content_type):
        return "encrypted" if prefix else "erased"
    return summarize_arguments(bytes(prefix)) if prefix else None
