"""Each queue's documented settings for Django."""

from psycopg.conninfo import conninfo_to_dict

from benchmarks.tasks_backend.project import Deployment

_deployment = Deployment.load()
_options = conninfo_to_dict(_deployment.url)
_name = _options.pop("dbname")
_database = {"ENGINE": "django.db.backends.postgresql", "NAME": _name, "OPTIONS": _options}
DATABASES = {"default": _database}
INSTALLED_APPS = [__package__]

match _deployment.queue:
    case "redrive" | "native":
        INSTALLED_APPS += ["redrive.contrib.django"]
        TASKS = {"default": {"BACKEND": "redrive.contrib.django.backend.RedriveBackend"}}
    case "tasks_db":
        INSTALLED_APPS += ["django_tasks_db"]
        TASKS = {"default": {"BACKEND": "django_tasks_db.DatabaseBackend"}}
    case "procrastinate":
        INSTALLED_APPS += ["procrastinate.contrib.django"]
    case "celery":
        CELERY_BROKER_URL = _deployment.broker_url
        CELERY_TASK_DEFAULT_QUEUE = _name  # the runs share a broker
        CELERY_WORKER_PREFETCH_MULTIPLIER = 64  # as its "Optimizing" guide advises for short tasks

if _deployment.is_persistent:
    match _deployment.queue:
        case "redrive" | "native":
            REDRIVE = {"REUSE_CONNECTIONS": True}
        case "celery":
            CELERY_DB_REUSE_MAX = 1000
        case _:
            _database["CONN_MAX_AGE"] = 600
