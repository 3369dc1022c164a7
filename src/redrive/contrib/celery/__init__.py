"""Celery integration. Call one of its functions in the module that creates the Celery application.

:func:`run_on` runs the tasks on redrive, and :func:`capture` adds a dead-letter queue to Celery's own workers.
"""

from redrive.contrib.celery.integration import capture
from redrive.contrib.celery.reports import FailedTask, TaskCall
lazy from redrive.contrib.celery.backend.installation import run_on

__all__ = ["FailedTask", "TaskCall", "capture", "run_on"]
