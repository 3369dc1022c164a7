"""Reads the ``redrive`` command's configuration in a process that a host application started."""

from __future__ import annotations

import logging
import os
from typing import Final

from redrive.config.settings import ADDRESS_SETTINGS, ENDPOINT_ADDRESS_SETTINGS, Settings, env_var_name, load
from redrive.errors import ConfigError, RedriveError
from redrive.ledger import opening
from redrive.webhooks.secrets import resolve_setting

_PROXY_SETTINGS: Final = ("proxy", "proxy_by_name")
_LEDGER_SPECIFIC_SETTINGS: Final = (
    *ADDRESS_SETTINGS,
    *ENDPOINT_ADDRESS_SETTINGS,
    *("endpoint_template", "signature_formats", "secret_keys"),
)
_log = logging.getLogger("redrive.config")


def load_hosted(*names: str) -> Settings:
    """Load the configuration files, and the variables of the ledger, the environment and the named settings."""
    # The host application may define REDRIVE_ variables of its own, which load() would reject.
    variables = map(env_var_name, ("config", "profile", "ledger", "environment", *names))
    return load(environ={variable: os.environ.get(variable, "") for variable in variables}, resolve=())


def is_for_ledger(settings: Settings, ledger: str, environment: str) -> bool:
    """Return False if the settings name another environment, or a ledger that is not known to be this one."""
    if settings.is_set("environment") and settings.environment != environment:
        return False
    if not settings.is_set("ledger"):
        return True
    try:
        configured = resolve_setting(settings.ledger, "ledger")
    except RedriveError:
        return False
    return not configured.startswith(("http://", "https://")) and opening.is_same_ledger(configured, ledger)


def load_webhook_settings(ledger: str, environment: str) -> Settings | None:
    """Return the configured webhook settings, or None if there are none.

    Of another ledger's configuration, only the proxy applies, so that a development file cannot open private networks.
    """
    settings = load_hosted(*_PROXY_SETTINGS, *_LEDGER_SPECIFIC_SETTINGS)
    names = list(filter(settings.is_set, _LEDGER_SPECIFIC_SETTINGS))
    if names and not is_for_ledger(settings, ledger, environment):
        _log.warning("ignoring %s, because the configuration names another ledger or environment", ", ".join(names))
        names = []
    return _select(settings, *names, *_PROXY_SETTINGS)


def load_proxy_settings() -> Settings | None:
    """Return the configured proxy settings, or None if there are none or the configuration is invalid."""
    try:
        return _select(load_hosted(*_PROXY_SETTINGS), *_PROXY_SETTINGS)
    except ConfigError as exc:
        if exc.param in _PROXY_SETTINGS:
            raise
        _log.warning("test requests use no configured proxy, because the configuration is invalid: %s", exc)
        return None


def _select(settings: Settings, *names: str) -> Settings | None:
    origins = {name: settings.origin(name) for name in names if settings.is_set(name)}
    return Settings(**{name: getattr(settings, name) for name in origins}, origins=origins) if origins else None
