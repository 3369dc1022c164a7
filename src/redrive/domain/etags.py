"""The ETags of settings that have no digest of their own. The API issues them, and the client recomputes them."""

import hashlib

from redrive.domain.payload import canonical_json


def schema_etag(schema: object) -> str:
    """Return the ETag of an event type's JSON Schema. None stands for a missing schema."""
    return f'"{hashlib.sha256(canonical_json(schema)).hexdigest()[:32]}"'


def threshold_etag(approve_over: int | None) -> str:
    """Return the ETag of the approval threshold."""
    return f'"{"never" if approve_over is None else approve_over}"'
