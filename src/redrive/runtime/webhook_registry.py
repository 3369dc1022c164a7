"""An application's settings for customers' endpoints: secret keys, signature formats and the template."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from redrive.domain.options import boolean
from redrive.errors import ConfigError
from redrive.ledger.base import PublishRequest
from redrive.runtime.registry import HandlerRegistry
lazy from redrive.webhooks.endpoint_template import EndpointTemplate
lazy from redrive.webhooks.proxy_setting import ProxyConfig, ProxySetting, parse_proxy
lazy from redrive.webhooks.secret_keys import SecretKeys
lazy from redrive.webhooks.service_options import ServiceDeclaration
lazy from redrive.webhooks.signature_formats import PRESETS, Scheme, SignFunction, check_scheme_name, parse_formats
lazy from redrive.webhooks.signing_config import SigningConfig


class WebhookRegistry(HandlerRegistry):
    """A registry that also holds signing settings. The webhook code is imported only if they are used."""

    _proxy: ProxySetting | None = None
    _proxy_by_name = False
    _schemes: Mapping[str, Scheme] = {}
    endpoint_template: EndpointTemplate | None = None
    """The settings of customers' endpoints. With None, the template that the workers last started with applies."""
    _services: Mapping[str, ServiceDeclaration] | None = None
    """The configuration's ``[services]`` table. None leaves the stored services unchanged."""

    def configure_webhooks(
        self,
        *,
        secret_keys: str | Sequence[str] | None = None,
        signature_formats: Mapping[str, Any] | None = None,
        endpoint_template: EndpointTemplate | Mapping[str, Any] | None = None,
        proxy: str | ProxySetting | None = None,
        proxy_by_name: bool | None = None,
    ) -> None:
        """Replace the keys, template and proxy, and add signature formats. None leaves a setting unchanged."""
        if proxy is not None:
            self._proxy = parse_proxy(proxy)
        if proxy_by_name is not None:
            self._proxy_by_name = boolean(proxy_by_name, "proxy_by_name")
        if secret_keys is not None:
            self._secret_keys = SecretKeys(secret_keys)
        if signature_formats is not None:
            self._schemes = {**self._schemes, **parse_formats(signature_formats)}
        if endpoint_template is not None:
            self.endpoint_template = EndpointTemplate.parse(endpoint_template)

    def _with_catalog(self, request: PublishRequest) -> PublishRequest:
        """Route events by this process's catalog, if it has one. During a deploy, the stored catalog may differ."""
        listed = self.endpoint_template and self.endpoint_template.catalog_names
        if not listed:
            return request
        events = [event._replace(is_listed=event.event_type in listed) for event in request.events]
        return replace(request, events=events)

    def signer[F: SignFunction](self, name: str) -> Callable[[F], F]:
        """Register a sync or async function that returns the headers to add to a webhook, such as an OAuth 2 token.

        The function receives an :class:`~redrive.OutgoingWebhook` before every attempt, so cache any token. If it
        raises an exception or exceeds the destination's total timeout, nothing is sent, and the delivery waits without
        using an attempt. A sync function runs in a new thread, in up to four concurrent calls per tenant.

        Args:
            name: The name to list in the ``signatures`` of a destination, an endpoint or the endpoint template.

        Returns:
            A decorator that registers the function and returns it unchanged.

        Raises:
            ConfigError: The name is already in use.
        """
        check_scheme_name(name)
        if name in self._schemes:
            raise ConfigError(f"there is already a signature format {name!r}", param="name", hint="choose another name")

        def register(function: F) -> F:
            self._schemes = {**self._schemes, name: function}
            return function

        return register

    @property
    def _signing(self) -> SigningConfig:
        """The secret keys, the signature formats and functions by name, and the proxy, which a sandbox does not use."""
        proxy = ProxyConfig(None if self._is_sandboxed else self._proxy, self._proxy_by_name)
        return SigningConfig(self._secret_keys or SecretKeys(), {**PRESETS, **self._schemes}, proxy)
