"""Destination settings that only an all-tenants admin may change.

Secrets, headers and certificates refer to the server's files and environment variables, so a user who controls both
them and the URL could read those values. Responses from one destination throttle its whole credential scope across
tenants, so a user who can join a scope could block it.
"""

from typing import Final

from redrive.domain.actor import Role, is_unrestricted_actor, role_of
from redrive.errors import Forbidden
from redrive.webhooks.proxy_setting import is_proxy_reference
from redrive.webhooks.settings import DestinationSettings
from redrive.webhooks.signature_formats import PRESETS, STANDARD

_ADMIN_ONLY_SETTINGS: Final = (
    *("secrets", "headers", "ca_file", "client_cert_file", "client_key_file"),
    *("proxy", "proxy_authorization", "confirm", "allow_http", "credential_scope", "signatures"),
)
"""Settings that refer to server files or variables, weaken transport security, or affect other tenants."""
_CREDENTIAL_SETTINGS: Final = ("headers", "client_cert_file", "proxy_authorization")
"""Privileged settings whose values are sent with requests."""


def may_set_all(actor: str) -> bool:
    """Return whether the actor may change every setting, including secrets."""
    return role_of(actor) is Role.ADMIN and is_unrestricted_actor(actor)


def permit_settings(actor: str, old: DestinationSettings, new: DestinationSettings) -> None:
    """Raise :class:`Forbidden`, with the setting as ``param``, if the actor may not make this change."""
    if may_set_all(actor):
        return
    for name in _ADMIN_ONLY_SETTINGS:
        if getattr(new, name) != getattr(old, name):
            raise Forbidden(f"only an admin of all tenants may set {name}", param=f"settings.{name}")
    may_send_token = not {STANDARD, *PRESETS}.issuperset(old.signatures)  # a function can add any header
    has_credentials = is_proxy_reference(old.proxy) or any(getattr(old, name) for name in _CREDENTIAL_SETTINGS)
    if new.url != old.url and (may_send_token or has_credentials):
        raise Forbidden(
            "only an admin of all tenants may change the URL of a destination with custom headers or credentials",
            param="settings.url",
        )
