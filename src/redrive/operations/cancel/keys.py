"""Finding the deliveries of one event or job by its exact key, without a search."""

from redrive.domain import identity
from redrive.domain.identity import Key
from redrive.domain.values import check_slug
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables.celery_states import find_jobs
from redrive.ledger.tx import Tx
from redrive.operations.bulk import candidates


def deliveries_of_key(tx: Tx, tenant: str, key: Key, handler: str, actor: str) -> list[str]:
    """Return the IDs of a job's deliveries that the actor may access, or of an event's if ``handler`` is empty."""
    if handler:
        key_ids = identity.possible_delivery_ids(check_slug(handler, "handler"), tenant, key)
    else:
        key_ids = identity.possible_event_ids(tenant, key)
    prefer_index_scans(tx)
    statements = ("deliveries_of_event_key", "deliveries_of_job_key", "dead_letters_of_pending_key")
    seqs = {seq for key_id in key_ids for statement in statements for (seq,) in tx.rows(sql(statement), (key_id,))}
    if handler and isinstance(key, str):
        seqs.update(seq for seq, _, job_handler in find_jobs(tx, key, [tenant]) if job_handler == handler)
    return [delivery.id for delivery in candidates.load(tx, sorted(seqs), actor)]
