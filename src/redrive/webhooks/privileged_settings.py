"""Which settings of a destination take an admin of all tenants.

Secrets, headers and certificates are references to the server's own files and variables. Whoever could set them, and
where they are sent, could read them. And what one destination of a credential scope answers keeps back all of them,
whosever they are: whoever could join a scope could stop it.
"""

from __future__ import annotations

from typing import Final

from redrive.domain.actor import Role, role_of, tenants_of
from redrive.errors import Forbidden
from redrive.webhooks.settings import DestinationSettings

_TRUSTED: Final = (
    *("secrets", "headers", "ca_file", "client_cert_file", "client_key_file"),
    *("proxy", "proxy_authorization", "confirm", "allow_http", "credential_scope"),
)
"""Settings that name files and variables of the server, weaken how it sends, or reach others' destinations."""
_SENT: Final = ("headers", "client_cert_file", "proxy_authorization")
"""Of these, what reaches whoever stands at the URL."""


def may_set_all(actor: str) -> bool:
    """Whether every setting is the actor's to make, secrets among them."""
    return role_of(actor) is Role.ADMIN and tenants_of(actor) is None


def permit_settings(actor: str, old: DestinationSettings, new: DestinationSettings) -> None:
    """Raises :class:`Forbidden` for a change that is not the actor's to make; ``param`` is the setting's name."""
    if may_set_all(actor):
        return
    for name in _TRUSTED:
        if getattr(new, name) != getattr(old, name):
            raise Forbidden(f"only an admin of all tenants may set {name}", param=name)
    if new.url != old.url and any(getattr(old, name) for name in _SENT):
        raise Forbidden("only an admin of all tenants may send its credentials elsewhere", param="url")
