"""The rows that a sweep is known to leave out when it begins.

They are the last term of its subject.
"""

import json
from typing import Final, NamedTuple, Self
from urllib.parse import quote, unquote

from redrive.sweeps.policies.policy import REFLECTED

OMITS: Final = f"; {REFLECTED}omits "


class SweepOmissions(NamedTuple):
    """The rows that make a sweep incomplete. The order of the fields is a stored format."""

    tenants: tuple[str, ...] = ()
    """Tenants whose rows are not deleted until the sweep is confirmed."""
    reason: str | None = None
    """Why those tenants need confirmation."""
    unreadable: int = 0
    """Number of rows whose age cannot be read."""

    @classmethod
    def from_subject(cls, subject: str) -> Self:
        """Read the omissions that are stored with a sweep."""
        if not (term := subject.partition(OMITS)[2]):
            return cls()
        tenants, reason, unreadable = json.loads(unquote(term))
        return cls(tuple(tenants), reason, unreadable)

    def to_subject(self, subject: str) -> str:
        """Return a sweep's subject with these omissions in place of its own."""
        return subject.partition(OMITS)[0] + (OMITS + quote(json.dumps(self), safe='[]",') if any(self) else "")
