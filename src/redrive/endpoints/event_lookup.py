"""Find an endpoint's deliveries by an ID that a customer typed, with index lookups of the IDs derived from it."""

from contextlib import suppress
from typing import Final

from redrive.domain import identity
from redrive.errors import InvalidInput
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tx import Tx

_MAX_COPIES: Final = 1000
"""Number of an event's newest deliveries to one endpoint that a search covers. Each resend adds one."""


def find_candidates(tx: Tx, tenant: str, endpoint_id: str, text: str) -> list[int]:
    """Return the seqs of deliveries that ``text`` may refer to. The caller must restrict them to the endpoint."""
    prefer_index_scans(tx)
    event_ids, seqs = _derive_event_ids(tenant, text), list[int]()
    with suppress(InvalidInput):
        event_ids.append(identity.from_text("evt", text))
    with suppress(InvalidInput):
        seqs += (seq for (seq,) in tx.rows(sql("identities_among"), (identity.from_text("dlv", text),)))
    for (raw_id,) in tx.rows(sql("events_among"), (b"".join(event_ids),)):
        seqs += (seq for (seq,) in tx.rows(sql("endpoint_event_deliveries"), (bytes(raw_id), endpoint_id, _MAX_COPIES)))
    return seqs


def _derive_event_ids(tenant: str, text: str) -> list[bytes]:
    """Derive the IDs of the keys that are displayed as ``text``, such as ``"paid/7"`` and ``("paid", 7)``."""
    event_ids = list[bytes]()
    for parts in dict.fromkeys([(text,), tuple(text.split("/"))]):
        with suppress(InvalidInput):  # too long or empty, so no event has this key
            event_ids += identity.possible_event_ids(tenant, parts)
    return event_ids
