"""A Django project with Celery and capture, set up as the manual describes."""

from billing.celery import app as celery_app

__all__ = ["celery_app"]
