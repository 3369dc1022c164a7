"""Encrypts the ledger's sensitive payloads, results and checkpoints again, with the first of ``secret_keys``."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final

from redrive.domain.envelope import Undecodable
from redrive.domain.sensitive import ENCRYPTED_PREFIX, ENCRYPTED_TYPE, is_encrypted
from redrive.ledger.base import Ledger
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables.stored_request import dump_request, load_request
from redrive.ledger.tx import Row, Tx
from redrive.webhooks.payload_cipher import PayloadCipher
from redrive.webhooks.secrets import SecretUnavailable

_PAGE_SIZE: Final = 500
_SOURCES: Final = ("callback", "event", "job", "checkpoint", "result", "member", "celery_state")
"""In this order, because a stored callback can become a job at any time, and a result can move to its batch."""


def rekeyed_pages(ledger: Ledger, cipher: PayloadCipher) -> Iterator[tuple[str, list[Row], int]]:
    """Yield each page's update statement, the rows for that statement, and the number of unreadable values."""
    for source in _SOURCES:
        position = 0
        while rows := ledger.read_sync(partial(_read_page, source, position)):
            replacements: list[Row] = []
            unreadable = 0
            for position, tenant, stored in rows:
                try:
                    with suppress(Undecodable):  # no key would help, so it does not hold up the rotation
                        if stored and (rekeyed := _rekey_value(cipher, source, tenant, stored)) != stored:
                            replacements.append((position, stored, rekeyed))
                except SecretUnavailable:
                    unreadable += 1
            yield f"rekey_{source}_update", replacements, unreadable


def _read_page(source: str, after: int, tx: Tx) -> list[Row]:
    prefer_index_scans(tx, sort=False)
    return tx.rows(sql(f"rekey_{source}_page"), (after, _PAGE_SIZE))


def _rekey_value(cipher: PayloadCipher, source: str, tenant: str, stored: Any) -> Any:
    if source in ("event", "job"):
        return cipher.rekey("payload", tenant, bytes(stored))
    if source != "callback":
        ciphertext = stored.removeprefix(ENCRYPTED_PREFIX).encode()
        rekeyed = cipher.rekey("checkpoint" if source == "checkpoint" else "result", tenant, ciphertext)
        return ENCRYPTED_PREFIX + rekeyed.decode()
    if ENCRYPTED_TYPE not in stored:  # skip parsing, which fails for a newer release's options
        return stored
    (job,) = (request := load_request(stored)).items
    if not is_encrypted(job.content_type):
        return stored
    payload = cipher.rekey("payload", job.tenant, job.payload or b"")
    return stored if payload == job.payload else dump_request(replace(request, items=[job._replace(payload=payload)]))
