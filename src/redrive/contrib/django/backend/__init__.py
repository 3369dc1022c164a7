"""The backend for ``django.tasks``, which requires Django 6."""

from redrive.contrib.django.backend.backend import RedriveBackend

__all__ = ["RedriveBackend"]
