"""The ``REDRIVE`` setting."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, fields
from typing import Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured


@dataclass(frozen=True, slots=True)
class Config:
    """The keys of ``settings.REDRIVE``, in lower case."""

    database: str = "default"
    environment: str | None = None
    ledger_parameters: Mapping[str, str] = field(default_factory=dict)
    options: Mapping[str, Any] = field(default_factory=dict)
    task_modules: Collection[str] = ()
    console_actor: str = "redrive.contrib.django.views.actor_from_permissions"
    portal: Mapping[str, Any] = field(default_factory=dict)
    portal_tenant: str | None = None
    reuse_connections: bool = False


def read_config() -> Config:
    """Read and validate the setting."""
    values = getattr(settings, "REDRIVE", {})
    check_keys("REDRIVE", values, [spec.name.upper() for spec in fields(Config)])
    config = Config(**{key.lower(): value for key, value in values.items()})
    if config.database != "default" and config.database not in settings.DATABASES:
        raise ImproperlyConfigured(f"REDRIVE['DATABASE'] must be one of: {', '.join(settings.DATABASES)}")
    if isinstance(config.task_modules, str):
        raise ImproperlyConfigured("REDRIVE['TASK_MODULES'] must be a list of module names, not a string")
    if not isinstance(config.reuse_connections, bool):
        raise ImproperlyConfigured("REDRIVE['REUSE_CONNECTIONS'] must be True or False")
    return config


def check_keys(setting: str, given: object, known: Collection[str]) -> None:
    """Raise ``ImproperlyConfigured`` unless a setting is a dictionary with known keys."""
    if not isinstance(given, Mapping):
        raise ImproperlyConfigured(f"{setting} must be a dictionary, not a {type(given).__name__}")
    for key in given:
        if key not in known:
            raise ImproperlyConfigured(f"{setting} has an unknown key {key!r}; use: {', '.join(sorted(known))}")
