"""Validates the choice of handlers for a dedicated worker pool."""

from fnmatch import fnmatchcase

from redrive.config.alert_target import resolve_alert_target
from redrive.domain.handlers import WEBHOOK
from redrive.domain.pools import DEFAULT_POOL, is_django_queue
from redrive.domain.spelling import did_you_mean
from redrive.errors import ConfigError
from redrive.runtime.backlog import pool_routes
from redrive.runtime.internals import AppInternals
from redrive.runtime.periodic import schedules_retention
from redrive.worker.jobs import check_callback


def select_handlers(app: AppInternals) -> list[str]:
    """Register the built-in handlers that schedules need, and return the names of the handlers that workers run.

    Raises:
        ConfigError: A name or pattern matches no handler, every handler is excluded, or the target of ``alerts`` or
            ``on_failure`` is unusable.
        SecretUnavailable: ``proxy`` refers to a missing or malformed URL.
    """
    app.signing.proxy.choose()
    if app.alerts is not None and not app.is_sandboxed:
        resolve_alert_target(app.alerts, app.job_handlers)
    for job in app.job_handlers.values():
        if job.on_failure is not None:
            check_callback(job.name, job.on_failure, app.job_handlers)
    if schedules_retention(app):
        app.cleanup_policies._serve_schedules()
    settings, names = app.worker_settings, [*sorted(app.job_handlers), WEBHOOK]
    for param, patterns in (("handler", settings.handlers), ("exclude_handler", settings.exclude_handlers)):
        for pattern in patterns:
            if not any(fnmatchcase(name, pattern) for name in names):
                hint = did_you_mean(pattern, names, f"choose from: {', '.join(names)}")
                raise ConfigError(f"{param} {pattern!r} matches no handler of this application", param=param, hint=hint)
    queues = {name: job.django_queues for name, job in app.job_handlers.items()}
    if selected := [name for name in names if settings._runs(name, queues.get(name, ()))]:
        return selected
    raise ConfigError("exclude_handler leaves no handler to run", param="exclude_handler", hint="remove an exclusion")


def unknown_pool_warnings(app: AppInternals) -> list[str]:
    """Describe each selected pool that may be misspelled, or each Celery queue that needs to be selected.

    Neither is an error, because any call can name a pool, and other workers may run the queue.
    """
    if app.implicit_pools and app.worker_settings.pools == app.implicit_pools:
        return [
            f"this worker does not run the Celery queue {queue!r}; add it to task_queues, or start a worker with --pool"
            for queue, pool in sorted(app.pool_aliases.items())
            if pool not in app.implicit_pools
        ]
    known = {DEFAULT_POOL, *app.pool_aliases.values()}
    for job in app.job_handlers.values():
        known.update(job.django_queues, [job.pool or DEFAULT_POOL])
        if is_django_queue(job.name):
            known.add(job.name)
    if not known.issuperset(selected := app.worker_settings.pools):
        known.update(route.pool for route in pool_routes(app).read_waiting() if route.pool)
    return [
        f"no task declares the pool {pool!r}, and it has no pending jobs; "
        + did_you_mean(pool, known, f"known pools: {', '.join(sorted(known))}")
        for pool in selected
        if pool not in known
    ]
