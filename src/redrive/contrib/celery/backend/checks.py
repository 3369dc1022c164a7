"""Refuses at start-up the Celery versions, settings and programs that would otherwise go wrong without an error."""

import sys
from collections.abc import Iterator
from itertools import chain
from typing import Any, Final

from celery import Task, signals
from celery import __version__ as celery_version
from celery.local import PromiseProxy

from redrive.errors import ConfigError

_TESTED_VERSION: Final = "5.7"
"""The package uses Celery's internals, which can change in any minor release."""
_BUILT_IN_SCHEDULERS: Final = ("celery.beat.PersistentScheduler", "celery.beat.Scheduler")

_DJANGO_RESULT_BACKENDS: Final = ("django-db", "django_celery_results.backends:DatabaseBackend")


def check_version() -> None:
    """Raise :class:`ConfigError` unless redrive has been tested with the installed Celery."""
    if not celery_version.startswith(f"{_TESTED_VERSION}."):
        raise ConfigError(
            f"run_on supports Celery {_TESTED_VERSION}, but {celery_version} is installed",
            hint=f"install 'celery=={_TESTED_VERSION}.*', or a release of redrive that supports your version",
        )


def check_settings(celery: Any) -> None:
    """Raise :class:`ConfigError` with every unsupported setting of a finalized application, and the fix for each."""
    fix_by_problem = dict(chain(_task_problems(celery), _application_problems(celery)))
    if fix_by_problem:
        raise ConfigError(
            f"redrive cannot run this Celery application: {'; '.join(fix_by_problem)}",
            hint="; ".join(dict.fromkeys(fix_by_problem.values())),
        )


def _task_problems(celery: Any) -> Iterator[tuple[str, str]]:
    for owner, serializer in _serializers(celery):
        if serializer not in (None, "json"):
            yield (
                f"{owner} is {serializer!r}",
                "use the json serializer, and pass IDs instead of objects or register their types with "
                "kombu.utils.json.register_type. For a library's task, set its serializer in task_annotations",
            )
    for name, task in celery.tasks.items():
        if not hasattr(task.backend, "bridge"):
            yield f"task {name} has its own result backend", "remove the task's backend option"
        if _is_sent_by_another_application(task):
            yield (
                f"the tasks of {task.__module__} belong to another Celery object, and go to its broker",
                "declare the tasks with the Celery object that you pass to run_on, or with shared=False to keep them "
                "on the broker",
            )


def _application_problems(celery: Any) -> Iterator[tuple[str, str]]:
    conf = celery.conf
    for step in sorted(getattr(step, "__name__", str(step)) for steps in celery.steps.values() for step in steps):
        yield f"the bootstep {step} would never run", "replace bootsteps with signals such as worker_init"
    if conf.result_backend in _DJANGO_RESULT_BACKENDS:
        yield (
            "django-celery-results would get no more results",
            "remove result_backend, and read results with AsyncResult instead of TaskResult",
        )
    if conf.task_protocol != 2:
        yield f"task_protocol is {conf.task_protocol!r}", "remove task_protocol"
    for name in _broadcast_queues(celery):
        yield f"queue {name} is a broadcast queue", "use an ordinary queue, because each job runs on one worker"
    for task_name in _tasks_with_unnamed_entries(conf):
        yield (
            f"a periodic entry of task {task_name} has no name",
            "give each add_periodic_task call a permanent name without parentheses, such as name='bill-eu'",
        )
    # This scheduler is often chosen on beat's command line, so its installed Django app is the only sign of it.
    if "django_celery_beat.models" in sys.modules or _has_custom_scheduler(conf):
        yield (
            "beat has a custom scheduler, whose entries would never run",
            "move the entries to beat_schedule or app.tenant_schedules, remove beat_scheduler, and remove "
            "django_celery_beat from INSTALLED_APPS if it is there",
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


def _is_sent_by_another_application(task: Any) -> bool:
    """Return whether callers import another application's copy of a task. Celery shares tasks among applications."""
    imported: Any = getattr(sys.modules.get(task.__module__), task.__name__, None)
    if type(imported) is not PromiseProxy and not issubclass(type(imported), Task):
        return False  # a shared_task follows the current application
    return imported.name == task.name and not hasattr(imported.app, "redrive_bridge")


def _tasks_with_unnamed_entries(conf: Any) -> Iterator[str]:
    """Yield the task of each entry that has Celery's default name, which is the text of its call or workflow.

    A schedule's progress and pause belong to its name. Arguments cannot stand in for one, because they may be secret,
    change in a deploy, or differ between workers, which would then each run the entry.
    """
    for key, entry in conf.beat_schedule.items():
        task_name = str(entry.get("task"))
        if key.startswith(f"{task_name}(") or (task_name.startswith("celery.") and "(" in key):
            yield task_name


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
