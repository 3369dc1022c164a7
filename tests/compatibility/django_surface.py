"""The Python interface of ``redrive.contrib.django``, which can be imported only in a configured Django 6 project.

    python -m tests.compatibility.django_surface PACKAGE [MODULE ...]

Imports each module, and prints the interface of the release on the path.
"""

from __future__ import annotations

import sys
from importlib import import_module

import django
from django.conf import settings
from tests.compatibility import surface

PACKAGE = "redrive.contrib.django"
NAMES = {
    "": ("app",),
    ".application": ("DjangoRedrive",),
    ".apps": ("RedriveConfig",),
    ".backend": ("RedriveBackend",),
    ".backend.results": ("RedriveTaskResult",),
    ".conf": ("Config",),
    ".management.commands.redrive": ("Command",),
    ".testing": ("DjangoSandbox",),
    ".urls": ("app_name", "urlpatterns"),
    ".views": ("actor_from_permissions",),
    ".worker": ("app",),
}
"""The names that projects import, subclass, receive or refer to in their settings. ``Config`` is ``REDRIVE``."""


def main(package: str, *modules: str) -> None:
    """Print the interface, including the members that it inherits from classes in ``package``."""
    apps = ["django.contrib.auth", "django.contrib.contenttypes", "redrive.receiver.django", PACKAGE]
    settings.configure(INSTALLED_APPS=apps)
    django.setup()
    for module in modules:
        import_module(module)
    imports = [(PACKAGE + module, name) for module, names in NAMES.items() for name in names]
    print(surface.library(imports, {"Config", "DjangoSandbox", "RedriveBackend"}, package), end="")


if __name__ == "__main__":
    main(*sys.argv[1:])
