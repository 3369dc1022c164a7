"""Cursors as 0.3.0 gave them: who has kept one goes on where it stood.

They name a row by a number that counts up over everybody's work. So only what has the whole ledger anyway takes them:
the library and the command line, and neither the API nor the console.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
from typing import Final

DELIVERIES: Final = b"d"
DEAD_LETTERS: Final = b"x"
_NUMBER: Final = 8
_CHECK: Final = 7
"""Bytes of the number, and of its check."""


def read(kind: bytes, after: str | None) -> str | int | None:
    """The number of the row that an old cursor names; anything else as it is."""
    try:
        raw = base64.b64decode((after or "").encode("ascii"), altchars=b"-_", validate=True)
    except (UnicodeEncodeError, binascii.Error):
        return after
    number, check = raw[:_NUMBER], raw[_NUMBER:]
    known = hashlib.sha256(b"redrive cursor 1 " + kind + number).digest()[:_CHECK]
    return int.from_bytes(number, "big") if check == known else after
