"""The part of a destination's signing and credentials that comes from the application instead of the ledger."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from redrive.webhooks.proxy_setting import ProxyConfig
from redrive.webhooks.secret_keys import SecretKeys
from redrive.webhooks.signature_formats import PRESETS, Scheme


@dataclass(frozen=True, slots=True)
class SigningConfig:
    """The keys that decrypt stored secrets, the signature formats and functions by name, and the proxy."""

    keys: SecretKeys = field(default_factory=SecretKeys)
    schemes: Mapping[str, Scheme] = field(default_factory=lambda: PRESETS)
    proxy: ProxyConfig = field(default_factory=ProxyConfig)
