"""Applies the configured webhook settings to an application."""

from __future__ import annotations

import copy
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from redrive.errors import ConfigError

if TYPE_CHECKING:
    from redrive.config.settings import Settings
    from redrive.webhooks.endpoint_template import EndpointTemplate
    from redrive.webhooks.guard import AddressPolicy


class WebhookApplication(Protocol):
    """The part of :class:`redrive.Redrive` that holds webhook settings."""

    address_policy: AddressPolicy
    endpoint_address_policy: AddressPolicy | None
    _address_policy: AddressPolicy | None
    _secret_keys: Any
    _flask_app: object
    _is_hosted: bool
    _has_webhook_settings: bool
    _hosted_settings: tuple[tuple[str, str, bool], Settings | None] | None

    @property
    def url(self) -> str: ...
    @property
    def environment(self) -> str: ...
    @property
    def is_sandboxed(self) -> bool: ...
    @property
    def endpoint_template(self) -> EndpointTemplate | None: ...
    @property
    def configure_webhooks(self) -> Callable[..., None]: ...


AppT = TypeVar("AppT", bound=WebhookApplication)


def apply_webhook_settings(app: WebhookApplication, settings: Settings) -> None:
    """Override the address rules, proxy and signing options. Refuse to replace the template, and so its signing."""
    configured, own = settings.endpoint_template, app.endpoint_template
    if configured is not None and own is not None and configured.spec != own.spec:
        raise ConfigError(
            f"the application and {settings.origin('endpoint_template')} define different endpoint templates",
            param="endpoint_template",
            hint="templates are not merged; move all of the options to one place",
        )
    app.address_policy = settings.addresses(app._address_policy)
    app.endpoint_address_policy = settings.endpoint_addresses(app.endpoint_address_policy)
    app.configure_webhooks(
        secret_keys=settings.secret_keys,
        signature_formats=settings.signature_formats,
        endpoint_template=configured,
        proxy=settings.proxy,
        proxy_by_name=settings.proxy_by_name if settings.is_set("proxy_by_name") else None,
    )
    app._has_webhook_settings = True


def with_hosted_settings(app: AppT) -> AppT:
    """Return the object from which to read webhook settings: in a web application, a configured copy of ``app``.

    The original stays unchanged, because a command that imports it may select another file or profile.
    Without the Flask extension, only the proxy applies: the file's address rules could open private networks to the
    customers of an existing portal.
    """
    if not app._is_hosted or app._has_webhook_settings or app.is_sandboxed:
        return app
    from redrive.config.hosted import load_proxy_settings, load_webhook_settings

    is_flask = app._flask_app is not None
    key, cached = (app.url, app.environment, is_flask), app._hosted_settings
    if cached is None or cached[0] != key:
        settings = load_webhook_settings(app.url, app.environment) if is_flask else load_proxy_settings()
        cached = app._hosted_settings = key, settings
    if (settings := cached[1]) is None:
        return app
    configured = copy.copy(app)
    apply_webhook_settings(configured, settings)
    configured._secret_keys = app._secret_keys or configured._secret_keys  # this process's worker has only the former
    return configured
