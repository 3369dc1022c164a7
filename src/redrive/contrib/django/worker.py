"""The application with Django set up and all tasks loaded, for ``redrive --app redrive.contrib.django.worker:app``."""

import django
from django.apps import apps

from redrive.contrib.django.application import app
from redrive.contrib.django.discovery import discover_tasks

__all__ = ["app"]

if not apps.ready:
    django.setup()
discover_tasks()
