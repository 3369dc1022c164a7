import os

from celery import Celery

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "billing.settings")

from redrive.contrib.celery import capture
from redrive.contrib.django import app as redrive_app

app = Celery("billing")
app.config_from_object("django.conf:settings", namespace="CELERY")
app.autodiscover_tasks()
capture(app, redrive_app)
