"""The results of operator queries that are not records of the ledger."""

import base64
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from redrive.ledger.records import Record
from redrive.ledger.tables.retention import RetentionRules, RetentionView


class PayloadView(NamedTuple):
    """A delivery's payload."""

    content_type: str
    body: bytes

    def as_dict(self) -> dict[str, Any]:
        """Return a JSON-serializable dictionary, with the body in ``payload_base64``."""
        return {"content_type": self.content_type, "payload_base64": base64.b64encode(self.body).decode()}

    @staticmethod
    def _fields_from_json(document: Mapping[str, Any]) -> dict[str, Any]:
        return {"content_type": document["content_type"], "body": base64.b64decode(document["payload_base64"])}


@dataclass(frozen=True, slots=True)
class RetentionResponse(Record):
    """The settings and progress of ledger retention."""

    rules: RetentionRules | None
    progress: RetentionView
