"""The lookup of deliveries by a whole idempotency key or event ID.

Keys have no index, but an ID derives from its handler, tenant and key. The lookup therefore tries the IDs that the key
would have. It scans the tenants' deliveries instead if there are too many IDs to try, or if none exists, because the
ledger does not remember a handler that never ran.
"""

import json
from collections.abc import Collection, Sequence
from typing import Final

from redrive.domain.identity import Key, from_text, is_id, key_text, possible_delivery_ids, possible_event_ids
from redrive.domain.typed_keys import candidate_keys
from redrive.ledger.limits.scope_names import waiting_handlers
from redrive.ledger.statements import ALL_ROWS, sql
from redrive.ledger.tables import celery_states, foreign_letters
from redrive.ledger.tx import Tx

_MAX_CANDIDATE_IDS: Final = 20_000
_MAX_CELERY_JOBS: Final = 50
_NEWEST_DELIVERIES: Final = 1000
"""Number of deliveries whose handlers are tried, besides those of workers and of waiting deliveries."""


def find_seqs(tx: Tx, text: str, tenants: Collection[str] | None, *, scans_if_missing: bool) -> list[int]:
    """Return the deliveries that a key, or an event, task or message ID, may refer to. The caller checks access."""
    if text.lower().startswith("evt_") and is_id(text.lower()):
        return _of_events(tx, [from_text("evt", text)])
    celery_seqs = [seq for seq, _, _ in celery_states.find_jobs(tx, text, tenants)]
    if celery_seqs and not scans_if_missing:  # with thousands of tenants, the lookups below would scan
        return celery_seqs[:_MAX_CELERY_JOBS]
    keys = candidate_keys(text)
    names = [name for (name,) in tx.rows(sql("tenants_with_deliveries"), (ALL_ROWS,))] if tenants is None else tenants
    tenant_keys = [(tenant, key) for tenant in names for key in keys]
    event_ids = [raw_id for tenant_key in tenant_keys for raw_id in possible_event_ids(*tenant_key)]
    seqs = celery_seqs + _of_events(tx, event_ids)
    seqs += foreign_letters.seqs_with_key(tx, text, ALL_ROWS)
    handlers = _known_handlers(tx)
    may_derive = len(handlers) * len(event_ids) <= _MAX_CANDIDATE_IDS
    if may_derive:
        job_ids = (
            raw_id
            for tenant_key in tenant_keys
            for handler in handlers
            for raw_id in possible_delivery_ids(handler, *tenant_key)
        )
        seqs += [seq for (seq,) in tx.rows(sql("identities_among"), (b"".join(job_ids),))]
    seqs = [seq for seq in seqs if tx.rows(sql("stands"), (seq,))]  # a deleted delivery keeps its identity
    if not may_derive or (scans_if_missing and not seqs):
        seqs += _scan(tx, keys, tenants)
    return list(dict.fromkeys(seqs))


def _of_events(tx: Tx, event_ids: Sequence[bytes]) -> list[int]:
    stored_ids = tx.rows(sql("events_among"), (b"".join(event_ids),))
    return [row[0] for (raw_id,) in stored_ids for row in tx.rows(sql("event_whole"), (bytes(raw_id), ALL_ROWS))]


def _known_handlers(tx: Tx) -> set[str]:
    rows = [*tx.rows(sql("why_handlers"), (ALL_ROWS, _NEWEST_DELIVERIES)), *tx.rows(sql("counted_handlers"))]
    return {handler for (handler,) in rows} | waiting_handlers(tx)


def _scan(tx: Tx, keys: Sequence[Key], tenants: Collection[str] | None) -> list[int]:
    texts = json.dumps(dict.fromkeys(map(key_text, keys), 0))
    if tenants is None:
        return [seq for (seq,) in tx.rows(sql("jobs_with_keys"), (texts,))]
    return [seq for tenant in tenants for (seq,) in tx.rows(sql("tenant_jobs_with_keys"), (texts, tenant))]
