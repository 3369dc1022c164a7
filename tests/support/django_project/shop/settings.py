import json
import os
import sys
from pathlib import Path

from redrive import Policy

sys.path.append(str(Path(__file__).parents[1] / "site-packages"))
DEBUG = "SHOP_DEBUG" in os.environ
SECRET_KEY = "for tests only"
ALLOWED_HOSTS = ["127.0.0.1"]
ROOT_URLCONF = "shop.urls"
INSTALLED_APPS = [
    "django.contrib.auth",
    "django.contrib.contenttypes",
    "django.contrib.sessions",
    "redrive.contrib.django",
    "shop",
]
MIDDLEWARE = [
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.middleware.csrf.CsrfViewMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
]
SQLITE = {
    "ENGINE": "django.db.backends.sqlite3",
    "NAME": Path(__file__).parents[1] / "shop 100%.db",
    "OPTIONS": {"transaction_mode": "IMMEDIATE"},
}
DATABASES = {"default": {**SQLITE, "ATOMIC_REQUESTS": True, **json.loads(os.environ.get("SHOP_DATABASE", "{}"))}}
REDRIVE = json.loads(os.environ.get("SHOP_REDRIVE", "{}"))
BACKEND = "redrive.contrib.django.backend.RedriveBackend"
TASKS = {
    "default": {"BACKEND": BACKEND, "QUEUES": ["default", "emails"]},
    "retrying": {
        "BACKEND": BACKEND,
        "QUEUES": [],
        "OPTIONS": {"policy": Policy(max_attempts=3), "store_error_message": True},
    },
    "hurried": {"BACKEND": BACKEND, "OPTIONS": {"timeout": "1s"}},
    "isolated": {"BACKEND": BACKEND, "OPTIONS": {"isolate": True}},
    "once": {"BACKEND": BACKEND, "OPTIONS": {"policy": Policy(max_attempts=1)}},
    "holding": {"BACKEND": BACKEND, "OPTIONS": {"unknown": "hold"}},
    "immediate": {"BACKEND": "django.tasks.backends.immediate.ImmediateBackend"},
}
