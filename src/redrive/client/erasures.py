"""Erasing tenants over the REST API."""

from redrive.client.remote import RemoteService, remote
from redrive.operations.erasure.service import Erasures


class RemoteErasures(RemoteService):
    """Blocking client for :class:`~redrive.operations.erasure.service.Erasures`, which documents the arguments."""

    preview = remote(Erasures.preview)
    start = remote(Erasures.start)
    advance = remote(Erasures.advance)
    show = remote(Erasures.show)
    unfinished = remote(Erasures.unfinished)
