"""The ``REDRIVE`` setting."""

import os
import sys
import traceback
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, fields
from typing import Any

from django.conf import ENVIRONMENT_VARIABLE, settings
from django.core.exceptions import ImproperlyConfigured

from redrive.errors import ConfigError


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


def refuse_partial_settings() -> None:
    """Raise :class:`ConfigError` if the settings module is still running, because Django would cache its first part.

    The error is not ``ImproperlyConfigured``, which ``manage.py`` ignores while it loads the settings.
    """
    locations = []
    for frame, line in traceback.walk_stack(sys._getframe()):
        module = str(frame.f_globals.get("__name__"))
        if frame.f_code.co_name != "<module>":
            continue
        locations.append(f"{frame.f_code.co_filename}:{line}")
        if module == os.environ.get(ENVIRONMENT_VARIABLE):
            raise ConfigError(
                "redrive's app is used before Django's settings have finished loading, through these lines: "
                + " -> ".join(reversed(locations)),
                hint="remove one of these imports or make it a lazy import, or use the app in a module that the "
                "settings do not import, such as an installed app's tasks.py",
            )


def check_keys(setting: str, given: object, known: Collection[str]) -> None:
    """Raise ``ImproperlyConfigured`` unless a setting is a dictionary with known keys."""
    if not isinstance(given, Mapping):
        raise ImproperlyConfigured(f"{setting} must be a dictionary, not a {type(given).__name__}")
    for key in given:
        if key not in known:
            raise ImproperlyConfigured(f"{setting} has an unknown key {key!r}; use: {', '.join(sorted(known))}")
