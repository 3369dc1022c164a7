"""Django integration. Add this package to ``INSTALLED_APPS``, and import ``app`` to define tasks or publish events."""

lazy from redrive.contrib.django.application import app

__all__ = ["app"]
