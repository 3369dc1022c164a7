"""Django integration. Add this package to ``INSTALLED_APPS``, and import ``app`` to define tasks or publish events."""

from redrive.contrib.django.conf import read_config
lazy from redrive.contrib.django.application import app

# Loading the settings imports the project's package, which may itself import `app`, as a Celery project's does.
# That must happen before the application's module starts to run.
read_config()

__all__ = ["app"]
