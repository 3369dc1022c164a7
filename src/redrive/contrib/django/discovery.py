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
            except ModuleNotFoundError as exc:
                # Third-party apps often ship tasks for an optional dependency, such as Celery.
                if {"site-packages", "dist-packages"}.isdisjoint(Path(config.path).parts):
                    raise
                _log.warning("skipping %s.tasks, which needs the module %s", config.name, exc.name)
    for name in app.config.task_modules:
        _import_tree(name)
    if isinstance(urls := getattr(settings, "ROOT_URLCONF", None), str):
        import_module(urls)
        modules.append(urls)
    app._import_lazy_modules(*modules)


def _import_tree(name: str) -> None:
    for module in pkgutil.iter_modules(getattr(import_module(name), "__path__", ())):
        if module.name not in ("__main__", "conftest", "tests") and not module.name.startswith("test_"):
            _import_tree(f"{name}.{module.name}")
