"""Support for pagination cursors issued by 0.3.0.

These cursors contain a row number that reveals the volume of all tenants. Only the library and the CLI, which have full
ledger access, accept them. The API and the console do not.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
from typing import Final

DELIVERIES: Final = b"d"
DEAD_LETTERS: Final = b"x"
_NUMBER_BYTES: Final = 8
_CHECKSUM_BYTES: Final = 7
"""Length of the checksum in bytes. It follows the row number."""


def read(kind: bytes, after: str | None) -> str | int | None:
    """Decode a 0.3.0 cursor to its row number. Return any other value unchanged."""
    try:
        raw = base64.b64decode((after or "").encode("ascii"), altchars=b"-_", validate=True)
    except (UnicodeEncodeError, binascii.Error):
        return after
    number, checksum = raw[:_NUMBER_BYTES], raw[_NUMBER_BYTES:]
    expected = hashlib.sha256(b"redrive cursor 1 " + kind + number).digest()[:_CHECKSUM_BYTES]
    return int.from_bytes(number, "big") if checksum == expected else after
