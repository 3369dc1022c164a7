"""Revoking sign-in links and sessions over the REST API."""

from redrive.access.tokens import Tokens
from redrive.client.remote import RemoteService, remote


class RemoteTokens(RemoteService):
    """Blocking client for :class:`~redrive.access.tokens.Tokens`, which documents the arguments.

    Creating, listing and revoking tokens needs direct database access.
    """

    revoke_sessions = remote(Tokens.revoke_sessions)
