"""A Django project with Celery. It records each side effect in a file in the working directory."""

from store.celery import app as celery_app

__all__ = ["celery_app"]
