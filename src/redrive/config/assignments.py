"""Maps each setting to the attribute of ``Redrive`` that stores it."""

from collections.abc import Iterator
from datetime import datetime
from typing import Any, Final, NamedTuple

from redrive.config.settings import ADDRESS_SETTINGS, DECLARATIONS, ENDPOINT_ADDRESS_SETTINGS, Settings
from redrive.domain.values import utc_us
from redrive.worker.settings import WorkerSettings
lazy from redrive.webhooks.secret_keys import SecretKeys

_ATTRIBUTES: Final = {
    "environment": "environment",
    "name": "name",
    "mechanism": "mechanism",
    "max_payload": "max_payload_bytes",
    "retention": "_retention",
    "limits": "_configured_limits",
    "schedules": "_configured_schedules",
    "recovery": "_recovery",
    "check_schemas": "check_schemas",
    "store_error_message": "_stores_error_messages",
    "alerts": "alerts",
    "alert_error_message": "alert_error_message",
    "public_url": "public_url",
    "log_url": "log_url",
    "services": "_services",
    "endpoint_template": "endpoint_template",
    "proxy": "_proxy",
    "proxy_by_name": "_proxy_by_name",
}
_MERGED_TABLES: Final = {"cleanup": "_declared_policies", "queues": "_declared_queues", "signature_formats": "_schemes"}
"""The tables whose entries are added to those of the code."""
_DEFAULTS: Final = Settings(actor="")


class Assignment(NamedTuple):
    """A configured value, and where the application stores it."""

    setting: str
    argument: str
    """The argument of ``Redrive`` that has the same purpose."""
    attribute: str
    value: Any
    default: Any = None
    """The value that the application has if its code has not chosen one."""
    part: str | None = None
    """The field or key, if the value is only a part of the attribute."""
    is_fallback: bool = False
    """Whether the application's own value replaces this one, instead of conflicting with it."""


def assignments(settings: Settings) -> Iterator[Assignment]:
    """Yield the values that the settings give an application, except for its ledger."""
    for name in settings.origins:
        value, default = getattr(settings, name), getattr(_DEFAULTS, name)
        if name in _ATTRIBUTES:
            argument = "max_payload_bytes" if name == "max_payload" else name
            yield Assignment(name, argument, _ATTRIBUTES[name], value, default)
        elif name in _MERGED_TABLES:
            yield from (Assignment(name, name, _MERGED_TABLES[name], entry, part=key) for key, entry in value.items())
        elif field := DECLARATIONS[name].worker:
            yield Assignment(name, "worker", "_worker", value, getattr(WorkerSettings(), field), field)
        elif name in (*ADDRESS_SETTINGS, *ENDPOINT_ADDRESS_SETTINGS):
            yield _address_rule(settings, name)
        elif name == "secret_keys":
            yield Assignment(name, name, "_secret_keys", SecretKeys(value))
        elif name == "default_retention":
            since = settings.default_retention_since
            since_us = 0 if since is None else utc_us(datetime.fromisoformat(since))
            yield Assignment(name, "retention", "_default_retention", (value, since_us), is_fallback=True)
    if settings.services and not settings.is_set("drain"):
        drain_s = settings.worker().drain_s
        yield Assignment("services", "worker", "_worker", drain_s, _DEFAULTS.drain, "drain_s", is_fallback=True)


def _address_rule(settings: Settings, name: str) -> Assignment:
    field = name.removeprefix("endpoint_")
    if name == field:
        argument, policy = "address_policy", settings.addresses()
    else:
        argument, policy = "endpoint_address_policy", settings.endpoint_addresses()
    return Assignment(name, argument, argument, getattr(policy, field), getattr(_DEFAULTS.addresses(), field), field)
