"""A dead-letter queue for Celery. Call :func:`capture` in the module that creates the Celery application."""

from redrive.contrib.celery.integration import capture
from redrive.contrib.celery.reports import FailedTask

__all__ = ["FailedTask", "capture"]
