"""IDs and keys of work that is enqueued or published with ``UNIQUE``.

Nobody can submit such work again, so ledger retention keeps no tombstone for it. The stored ID and key identify it, in
one of two forms that an application's own key cannot have:

- The library generates the ID, and the key is that ID in hexadecimal. Any other ID is a hash of its key.
- The API client generates a key under a reserved prefix, and the server derives the ID as usual. A retried request
  therefore gets the same ID from a server of any release.
"""

import re
from collections.abc import Callable
from typing import Final

from redrive.domain import identity
from redrive.domain.identity import Key

RANDOM_BYTES: Final = 10
"""Number of random bytes in a generated ID."""
_PREFIX: Final = ("redrive", "unique")
_REQUEST_KEY: Final = re.compile("/".join((*_PREFIX, "([0-9a-f]{32})")))
_DJANGO_TASK_KEY: Final = re.compile(r".+:[\w-]{22}@\d{16}")


def generated_id(now_ns: int, random: bytes) -> bytes:
    """Build an ID from the time in milliseconds and :data:`RANDOM_BYTES` random bytes, like a ULID.

    Consecutive IDs share an index page. With random IDs, most enqueues write a whole page to the write-ahead log.
    """
    return (now_ns // 1_000_000).to_bytes(6, "big") + random


def request_key(random: bytes) -> Key:
    """Build the key of an API request from 16 random bytes."""
    return (*_PREFIX, random)


def is_keyless_job(delivery_id: bytes, handler: str, tenant: str, key_text: str) -> bool:
    """Return whether a stored job was enqueued with ``UNIQUE``."""
    return _is_generated(delivery_id, key_text, lambda key: identity.delivery_id(handler, tenant, key))


def is_keyless_event(event_id: bytes, tenant: str, key_text: str) -> bool:
    """Return whether a stored event was published with ``UNIQUE``."""
    return _is_generated(event_id, key_text, lambda key: identity.event_id(tenant, key))


def display_key(delivery_id: str, event_id: str | None, key_text: str) -> str:
    """Return the key to show in a list. A generated key is replaced by the ``evt_`` ID, or is empty for a job."""
    raw_id = identity.from_text("evt", event_id) if event_id else identity.from_text("dlv", delivery_id)
    is_generated = key_text == raw_id.hex() or _REQUEST_KEY.fullmatch(key_text) or _DJANGO_TASK_KEY.fullmatch(key_text)
    return (event_id or "") if is_generated else key_text


def _is_generated(raw_id: bytes, key_text: str, derive: Callable[[Key], bytes]) -> bool:
    """Return whether an ID was generated for work that was submitted without an idempotency key.

    The library stores the ID in hexadecimal as the key, while the API client generates a key from which ``derive``
    computes the ID. The key's format alone is not enough, because a job can use its ``ctx.key`` for another job.
    """
    match = _REQUEST_KEY.fullmatch(key_text)
    return raw_id == derive(request_key(bytes.fromhex(match[1]))) if match else key_text == raw_id.hex()
