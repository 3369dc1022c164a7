import os

from psycopg.conninfo import conninfo_to_dict

_options = conninfo_to_dict(os.environ["BILLING_DATABASE"])

SECRET_KEY = "test"
INSTALLED_APPS = ["redrive.contrib.django", "billing"]
DATABASES = {
    "default": {"ENGINE": "django.db.backends.postgresql", "NAME": _options.pop("dbname"), "OPTIONS": _options}
}
REDRIVE = {"ENVIRONMENT": "development"}
CELERY_BROKER_URL = os.environ["BILLING_BROKER"]
if os.environ["BILLING_POOL"] == "threads" and CELERY_BROKER_URL.startswith("amqp"):
    # After reconnecting, Celery restores its prefetch count from a pool thread, and can hang even without capture.
    CELERY_WORKER_ENABLE_PREFETCH_COUNT_REDUCTION = False
if CELERY_BROKER_URL.startswith("amqp"):
    # Celery exits if it reconnects before RabbitMQ has deleted its exclusive queue for remote control.
    CELERY_WORKER_ENABLE_REMOTE_CONTROL = False
