"""The ``proxy`` setting of an application or a destination. Errors never quote it, because it may hold a password."""

import os
import re
from base64 import b64encode
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final
from urllib.parse import unquote_to_bytes

from redrive.errors import InvalidInput
from redrive.webhooks.secrets import Secret, SecretRef, SecretUnavailable, parse_ref, resolve
from redrive.webhooks.sender.request import Proxy

ProxySetting = Proxy | SecretRef
"""A proxy, or a reference to its URL."""

_HINT: Final = "for example http://proxy.internal:3128; percent-encode special characters in a password"


@dataclass(frozen=True, slots=True)
class ProxyConfig:
    """An application's default proxy, and whether every proxy is asked to connect by name."""

    default: ProxySetting | None = None
    by_name: bool = False

    def choose(
        self, own: str | None = None, read: Callable[[SecretRef], Secret] = resolve, *, is_internal: bool = False
    ) -> Proxy | None:
        """Return a request's proxy: its destination's ``own``, or else the default. Raises :class:`SecretUnavailable`.

        ``is_internal`` marks the operator's own servers: services, alert receivers and the API. An egress proxy usually
        cannot reach their private addresses, so the default proxy applies only to their public ones.
        """
        proxy = self.default if own is None else parse_proxy(own)
        if isinstance(proxy, SecretRef):
            try:
                proxy = _parse_address(read(proxy).reveal().decode(errors="replace"))
            except (InvalidInput, SecretUnavailable) as exc:
                message = f"the proxy in {proxy} cannot be used: {exc.message}"
                raise SecretUnavailable(message, param="proxy", hint=exc.hint) from None
        return proxy and replace(proxy, by_name=self.by_name, public_only=is_internal and own is None)


def proxy_variable() -> str | None:
    """Return the name of a conventional proxy variable that is set. redrive follows these only through ``env:NAME``."""
    names = ("HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy")
    return next((name for name in names if os.environ.get(name)), None)


def is_proxy_reference(text: str | None) -> bool:
    """Return whether the text refers to a secret. ``env:3128`` is a host and a port."""
    return re.match(r"(?:env|file):(?![0-9]+$)", text or "") is not None


def parse_proxy(value: object) -> ProxySetting:
    """Parse ``host:port``, a URL or a reference, which is not read. Raises :class:`InvalidInput`."""
    if isinstance(value, ProxySetting):
        return value
    if not isinstance(value, str):
        raise InvalidInput(f"proxy must be text, not {type(value).__name__}", param="proxy", hint=_HINT)
    return parse_ref(value, "proxy") if is_proxy_reference(value) else _parse_address(value)


def storable_proxy(text: str) -> str:
    """Return a destination's proxy as ``host:port`` or a reference. Refuse a password, which the ledger would store."""
    proxy = parse_proxy(text)
    if isinstance(proxy, Proxy) and proxy.authorization is not None:
        raise InvalidInput(
            "this proxy is stored in the ledger, so its URL cannot contain credentials",
            param="proxy",
            hint="put the whole URL in a variable and pass env:NAME, or set it for all destinations in REDRIVE_PROXY",
        )
    return str(proxy) if "/" in text else text.strip()


def _parse_address(text: str) -> Proxy:
    scheme, _, address = text.strip().rpartition("://")
    if scheme.lower() not in ("", "http"):
        message = "a proxy's URL must start with http://; SOCKS and TLS to the proxy are not supported"
        raise InvalidInput(message, param="proxy", hint="use its HTTP port; HTTPS stays encrypted inside the tunnel")
    credentials, at_sign, address = address.removesuffix("/").rpartition("@")
    if scheme and ":" not in address.rpartition("]")[2]:
        address += ":80"
    host, _, port = address.rpartition(":")
    if not host or not re.fullmatch(r"[0-9]{1,20}", port):
        raise InvalidInput("proxy must be host:port, a URL or env:NAME", param="proxy", hint=_HINT)
    user, _, password = credentials.partition(":")
    token = b64encode(unquote_to_bytes(f"{user}:{password}".encode(errors="replace")))
    return Proxy(host.strip("[]"), int(port), b"Basic " + token if at_sign else None)
