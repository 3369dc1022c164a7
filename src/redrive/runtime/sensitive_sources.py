"""Refuses the sources of jobs that would store a sensitive handler's payload unencrypted."""

from collections.abc import Iterator

from redrive.domain.handlers import CLEANUP
from redrive.errors import ConfigError
from redrive.runtime.internals import AppInternals


def check_sensitive_sources(app: AppInternals) -> None:
    """Raise :class:`ConfigError` if a schedule, cleanup policy or queue stores a sensitive handler's payload."""
    for handler, source, remedy in _unencrypted_sources(app):
        if (job := app.job_handlers.get(handler)) is not None and job.is_sensitive:
            raise ConfigError(
                f"handler {handler!r} is sensitive, but {source} would store its payload unencrypted",
                param="sensitive",
                hint=f"{remedy}, or set sensitive=False on the handler",
            )


def _unencrypted_sources(app: AppInternals) -> Iterator[tuple[str, str, str]]:
    for schedule in app.known_schedules.values():
        if schedule.payload:
            yield schedule.handler, f"schedule {schedule.name!r}", "remove the schedule's payload"
    for queue in app.queues.values():
        if queue.consume and queue.auto_import:
            yield queue.consume, f"importing the dead letters of queue {queue.name!r}", "set import = false"
    for policy in app.cleanup_policies.known.configured.values() if CLEANUP in app.job_handlers else ():
        for job in policy.after_delete:
            yield job.handler, f"after_delete of policy {policy.name!r}", "name another handler"
