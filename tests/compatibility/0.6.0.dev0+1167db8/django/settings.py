"""A project that sets every key of REDRIVE and every option of the task backend."""

import os
from pathlib import Path

from psycopg.conninfo import conninfo_to_dict

from redrive import Policy, WorkerSettings

SECRET_KEY = "for tests only"
ALLOWED_HOSTS = ["testserver"]
ROOT_URLCONF = "urls"
INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.sessions"]
INSTALLED_APPS += ["redrive.contrib.django"]
MIDDLEWARE = [
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
]

URL = os.environ["DATABASE_URL"] = os.environ.pop("REDRIVE_LEDGER", None) or os.environ["DATABASE_URL"]
if URL.startswith("postgres"):
    options = conninfo_to_dict(URL)
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname"), "OPTIONS": options}
else:
    options = {"transaction_mode": "IMMEDIATE"}
    database = {"ENGINE": "django.db.backends.sqlite3", "NAME": Path("shop.db").absolute(), "OPTIONS": options}
DATABASES = {"default": database}

REDRIVE = {
    "DATABASE": "default",
    "ENVIRONMENT": "staging",
    "LEDGER_PARAMETERS": {"schema": "jobs"} if URL.startswith("postgres") else {},
    "OPTIONS": {"retention": {"delivered": "30d"}, "worker": WorkerSettings(slots=1, solo_children=0)},
    "TASK_MODULES": ["tasks"],
    "CONSOLE_ACTOR": "redrive.contrib.django.views.actor_from_permissions",
}
BACKEND = "redrive.contrib.django.backend.RedriveBackend"
TASKS = {
    "default": {"BACKEND": BACKEND, "QUEUES": ["default", "emails"]},
    "retrying": {
        "BACKEND": BACKEND,
        "QUEUES": [],
        "OPTIONS": {
            "policy": Policy(max_attempts=3, base="1ms", cap="1ms", floor="1ms"),
            "timeout": "10m",
            "unknown": "retry",
            "idempotent": True,
            "isolate": False,
            "store_error_message": True,
        },
    },
}
