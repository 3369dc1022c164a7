"""Conditional updates, which apply only if a resource is as the caller last read it.

Give the resource an ``etag`` property. Its operation takes an argument whose annotation includes :class:`ETag`, and
calls :func:`check_etag` in its transaction, after locking the resource::

    def set(self, ..., seen: Limit | ETag | None = None) -> LimitView:
        def write(tx: Tx, now: int) -> LimitView:
            check_etag(seen, get_limit(tx, scope).etag, "the limit")

The rest is derived. The API reads the argument from If-Match, the client writes the value's ETag to that header, and
the OpenAPI document lists it. A result that has an ``etag`` sets the ETag header of its response.
"""

import hashlib

from redrive.domain.payload import canonical_json
from redrive.errors import Conflict


class ETag(str):
    """The quoted identifier of a resource's version. In an If-Match header, it may also be a list, or ``*``."""

    __slots__ = ()


class PreconditionFailed(Conflict):
    """The resource no longer matches If-Match, so the update was rejected. Fetch the resource and try again."""

    code = "changed"
    http_status = 412


def etag_of(value: object) -> ETag:
    """Return a resource's ``etag``. Text is already an ETag, and any other JSON value is identified by its digest."""
    etag = getattr(value, "etag", value)
    if isinstance(etag, str):
        return ETag(etag)
    return ETag(f'"{hashlib.sha256(canonical_json(value)).hexdigest()[:32]}"')


def check_etag(seen: object, current: str, subject: str, *, exists: bool = True) -> None:
    """Raise :class:`Conflict` if a resource has changed since the caller read it. Over REST, that is a 412.

    Args:
        seen: The resource as the caller read it, or its ETag. None skips the check.
        current: The ETag of the stored resource.
        subject: The resource's name in the error, such as ``the limit``.
        exists: False if ``current`` stands for a missing resource, which ``*`` does not match.
    """
    if seen is None:
        return
    # A compressing proxy marks ETags as weak. They still identify the same version of the resource.
    accepted = {etag.strip().removeprefix("W/") for etag in etag_of(seen).split(",")}
    if current in accepted or (exists and "*" in accepted):
        return
    message, hint = f"{subject} has changed since you loaded it", "load the current version and try again"
    if isinstance(seen, ETag):
        raise PreconditionFailed(message, param="if-match", hint=hint)
    raise Conflict(message, hint=hint)
