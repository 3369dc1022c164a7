"""Refuses at start-up the Celery versions, settings and programs that would otherwise go wrong without an error."""

import sys
from collections.abc import Iterator
from typing import Any, Final

from celery import __version__ as celery_version
from celery import signals

from redrive.errors import ConfigError

_TESTED_VERSION: Final = "5.7"
"""The package uses Celery's internals, which can change in any minor release."""
_BUILT_IN_SCHEDULERS: Final = ("celery.beat.PersistentScheduler", "celery.beat.Scheduler")


def check_version() -> None:
    """Raise :class:`ConfigError` unless redrive has been tested with the installed Celery."""
    if not celery_version.startswith(f"{_TESTED_VERSION}."):
        raise ConfigError(
            f"run_on supports Celery {_TESTED_VERSION}, but {celery_version} is installed",
            hint=f"install 'celery=={_TESTED_VERSION}.*', or a release of redrive that supports your version",
        )


def check_settings(celery: Any) -> None:
    """Raise :class:`ConfigError` with every unsupported setting of a finalized application, and the fix for each."""
    conf, problems = celery.conf, dict[str, str]()
    for owner, serializer in _serializers(celery):
        if serializer not in (None, "json"):
            problems[f"{owner} is {serializer!r}"] = (
                "use the json serializer, and pass IDs instead of objects or register their types with "
                "kombu.utils.json.register_type"
            )
    for name, task in celery.tasks.items():
        if not hasattr(task.backend, "bridge"):
            problems[f"task {name} has its own result backend"] = "remove the task's backend option"
    if conf.task_protocol != 2:
        problems[f"task_protocol is {conf.task_protocol!r}"] = "remove task_protocol"
    for name in _broadcast_queues(celery):
        problems[f"queue {name} is a broadcast queue"] = "use an ordinary queue, because each job runs on one worker"
    # This scheduler is often chosen on beat's command line, so its installed Django app is the only sign of it.
    if "django_celery_beat.models" in sys.modules or _has_custom_scheduler(conf):
        problems["beat has a custom scheduler, whose entries would never run"] = (
            "move the entries to beat_schedule or app.tenant_schedules, remove beat_scheduler, and remove "
            "django_celery_beat from INSTALLED_APPS if it is there"
        )
    if problems:
        raise ConfigError(
            f"redrive cannot run this Celery application: {'; '.join(problems)}",
            hint="; ".join(dict.fromkeys(problems.values())),
        )


def _serializers(celery: Any) -> Iterator[tuple[str, str | None]]:
    """Yield each place that chooses a serializer, and its choice."""
    conf = celery.conf
    yield "task_serializer", conf.task_serializer
    yield "result_serializer", conf.result_serializer
    for name, task in celery.tasks.items():
        if task.serializer != conf.task_serializer:
            yield f"the serializer of task {name}", task.serializer
    for entry in conf.beat_schedule.values():
        yield f"the serializer of a beat entry for {entry.get('task')}", (entry.get("options") or {}).get("serializer")


def _has_custom_scheduler(conf: Any) -> bool:
    scheduler = conf.beat_scheduler
    name = f"{scheduler.__module__}.{scheduler.__name__}" if isinstance(scheduler, type) else str(scheduler)
    return name.replace(":", ".") not in _BUILT_IN_SCHEDULERS


def _broadcast_queues(celery: Any) -> list[str]:
    """Return the queues that get a copy of each message: one per worker, or several on one fanout exchange."""
    fanouts = [queue for queue in celery.amqp.queues.values() if queue.exchange and queue.exchange.type == "fanout"]
    exchanges = [queue.exchange.name for queue in fanouts]
    return [queue.alias or queue.name for queue in fanouts if queue.alias or exchanges.count(queue.exchange.name) > 1]


def refuse_celery_programs() -> None:
    """Stop ``celery worker`` and ``celery beat`` when they start with an application that runs on the ledger."""
    signals.worker_init.connect(_exit_if_on_ledger)
    signals.beat_init.connect(_exit_if_on_ledger)


def _exit_if_on_ledger(sender: Any, **_: Any) -> None:
    is_celery_program = hasattr(sender, "start")  # redrive's workers send worker_init too
    if is_celery_program and hasattr(sender.app, "redrive_bridge"):
        raise SystemExit(  # Celery's signals log and ignore any ordinary exception
            "this Celery application runs on redrive. To drain the old broker, start Celery without calling run_on. "
            "Otherwise, instead of `celery worker` and `celery beat`, run: redrive worker (manage.py in Django)"
        )
