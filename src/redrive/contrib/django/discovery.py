"""Imports the modules that define tasks. Module names come from the settings, never from the ledger."""

import logging
import pkgutil
import sys
from functools import cache
from importlib import import_module
from pathlib import Path

import django
from django.apps import apps
from django.conf import settings
from django.utils.module_loading import module_has_submodule

from redrive.contrib.django.application import app
from redrive.errors import ConfigError, RedriveError
lazy from redrive.jobs.tasks.lazy_imports import describe_import_error

_log = logging.getLogger("redrive.django")


def discover_tasks() -> None:
    """Import the task modules and load the task backends, which register their handlers."""
    import_task_modules()
    if django.VERSION < (6, 0):  # has no django.tasks
        return
    task_backends = import_module("django.tasks").task_backends
    for alias in task_backends:
        try:
            task_backends[alias]
        except task_backends.exception_class as exc:
            _log.warning("skipping TASKS[%r], whose backend cannot be imported: %s", alias, exc)
    if registration := sys.modules.get("redrive.contrib.django.backend.registration"):
        for alias, pattern in registration.unmatched_patterns():
            _log.warning("TASKS[%r]['OPTIONS']['tasks'] has the key %r, which matches no task", alias, pattern)


@cache
def import_task_modules() -> None:
    """Import each installed app's ``tasks``, ``REDRIVE["TASK_MODULES"]`` and the URLconf, with their lazy imports."""
    modules = list(app.config.task_modules)
    for config in apps.get_app_configs():
        if module_has_submodule(config.module, "tasks"):
            try:
                _import_tree(f"{config.name}.tasks")
                modules.append(config.name)
            except ConfigError as exc:
                # Third-party apps often ship tasks for an optional dependency, such as Celery.
                is_third_party = not {"site-packages", "dist-packages"}.isdisjoint(Path(config.path).parts)
                if not (is_third_party and isinstance(exc.__cause__, ModuleNotFoundError)):
                    raise
                _log.warning("skipping %s.tasks, which needs the module %s", config.name, exc.__cause__.name)
    for name in app.config.task_modules:
        _import_tree(name)
    if isinstance(urls := getattr(settings, "ROOT_URLCONF", None), str):
        import_module(urls)
        modules.append(urls)
    app._import_lazy_modules(*modules)


def _import_tree(name: str) -> None:
    """Import a module and its submodules other than tests, or raise :class:`ConfigError` with the one that failed."""
    try:
        package = import_module(name)
    except Exception as exc:
        raise ConfigError(
            f"the task module {name} cannot be imported: {_describe(exc)}",
            hint="fix the module, or delete it if it is unused; workers import every submodule of a tasks package",
        ) from exc
    for module in pkgutil.iter_modules(getattr(package, "__path__", ())):
        if module.name not in ("__main__", "conftest", "tests") and not module.name.startswith("test_"):
            _import_tree(f"{name}.{module.name}")


def _describe(exc: Exception) -> str:
    if isinstance(exc, ModuleNotFoundError) and exc.name:
        return f"there is no module {exc.name!r}"
    # Unlike the application's own exceptions, redrive's contain no secrets.
    return str(exc) if isinstance(exc, RedriveError) else describe_import_error(exc)
