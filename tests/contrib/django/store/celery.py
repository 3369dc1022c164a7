import os

from celery import Celery

from redrive.contrib.celery import capture
from redrive.contrib.django import app as redrive_app

app = Celery("store", broker=os.environ["STORE_BROKER"], include=["store.tasks"])
app.conf.task_default_queue = os.environ["STORE_QUEUE"]
capture(app, redrive_app)
