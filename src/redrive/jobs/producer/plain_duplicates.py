"""Recognizes the duplicates of jobs that were stored before their handler became sensitive.

Such a job has a plain hash, so its encrypted duplicate first conflicts with it. The producer then compares the plain
hashes in its own process, and repeats the call with those that the ledger already has.
"""

from dataclasses import replace

from redrive.domain.delivery import NewDelivery
from redrive.domain.envelope import payload_hash
from redrive.domain.pending import MergeMode
from redrive.domain.sensitive import is_encrypted, original_type
from redrive.ledger.base import EnqueueRequest
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx
lazy from redrive.webhooks.payload_cipher import PayloadCipher


def has_encrypted_jobs(request: EnqueueRequest) -> bool:
    """Return whether any job of a request is sensitive."""
    return any(is_encrypted(job.content_type) for job in request.items)


def match_plain_jobs(cipher: PayloadCipher, request: EnqueueRequest, tx: Tx) -> EnqueueRequest:
    """Return the request in which each encrypted duplicate of a plain job has that job's hash."""

    def match(job: NewDelivery) -> NewDelivery:
        plain = decrypted(cipher, job)
        is_duplicate = plain is not job and plain.payload_hash in _stored_hashes(tx, job)
        return job._replace(payload_hash=plain.payload_hash) if is_duplicate else job

    return replace(request, items=list(map(match, request.items)))


def decrypted(cipher: PayloadCipher, job: NewDelivery) -> NewDelivery:
    """Return a new job as it would be if it were not sensitive."""
    if not is_encrypted(job.content_type):
        return job
    body, content_type = cipher.decrypt("payload", job.tenant, job.payload or b""), original_type(job.content_type)
    return job._replace(payload=body, content_type=content_type, payload_hash=payload_hash(content_type, body))


def _stored_hashes(tx: Tx, job: NewDelivery) -> list[bytes]:
    """Return the hashes of the stored jobs with which a new job can conflict."""
    if job.merge is None:
        ids = job.possible_ids or (job.delivery_id,)
        return [bytes(digest) for raw_id in ids for _, digest in tx.rows(sql("identity_find"), (raw_id,))]
    if job.merge.mode is not MergeMode.KEEP:
        return []  # the call replaces the plain job
    ids = job.merge.possible_ids or (job.merge.key_id,)
    seqs = [seq for key_id in ids for (seq,) in tx.rows(sql("pending_key_find"), (key_id,))]
    return [bytes(digest) for seq in seqs for _, _, digest, *_ in tx.rows(sql("pending_job"), (seq,))]
