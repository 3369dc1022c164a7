"""The handlers of one run of a worker, with the connections and processes that they use."""

import contextlib
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import NamedTuple

from redrive.brokers.outbox import open_outboxes
from redrive.domain.delivery import Lease
from redrive.domain.handlers import CLEANUP, has_registered_destinations
from redrive.domain.ports import Handler
from redrive.ledger.opening import is_postgres
from redrive.process.threads import to_daemon_thread
from redrive.runtime import open_files
from redrive.runtime.isolated_jobs import isolated_handlers
from redrive.runtime.task_defaults import stores_error_messages
from redrive.webhooks import switching
from redrive.webhooks.catalog import DestinationCache
from redrive.webhooks.handler import WebhookHandler, wall_us
from redrive.webhooks.sender.sender import Sender
from redrive.worker.jobs import JobHandler
from redrive.worker.middleware import with_middleware
from redrive.worker.settings import WorkerSettings
lazy from redrive.runtime.internals import AppInternals


class WorkerHandlers(NamedTuple):
    """The handlers that a worker runs."""

    by_name: Mapping[str, Handler]
    destinations: DestinationCache

    def account(self, lease: Lease) -> str:
        """Return the group of destinations to which a 429 response for this lease applies."""
        if has_registered_destinations(lease.handler):
            return self.destinations.account(lease.destination)
        return lease.destination


def wrap_jobs(app: AppInternals) -> dict[str, JobHandler]:
    """Return the application's job handlers inside its middleware."""
    return {name: with_middleware(job, app.hooks._registered.job) for name, job in app.job_handlers.items()}


@contextlib.asynccontextmanager
async def open_handlers(
    app: AppInternals, webhook_slots: int, child_command: Sequence[str] | None
) -> AsyncIterator[WorkerHandlers]:
    """Open the handlers of jobs, sent messages and webhooks that the worker's settings select."""
    jobs = wrap_jobs(app)
    for job in jobs.values():  # the cleanup code is imported only when a job needs it
        job.screen = lambda lease: app.cleanup_policies.late_jobs.screen(lease)
        job.screens_all_jobs = CLEANUP in jobs and bool(app.cleanup_policies.late_jobs.checked_fields(job.name))
    destination_cache = DestinationCache(
        app.ledger, app.address_policy, signing=app.signing, endpoint_policy=app.endpoint_address_policy
    )
    async with (
        _open_sender(app.worker_settings, webhook_slots) as sender,
        open_outboxes(app.queues.values(), app.ledger) as outboxes,
        isolated_handlers(app, jobs, child_command) as isolated,
    ):
        for name, outbox in outboxes.items():
            outbox.refusal = jobs[name].refusal
        handlers: dict[str, Handler] = {**jobs, **isolated, **outboxes}
        handlers[WebhookHandler.name] = _webhook_handler(app, destination_cache, sender)
        runs, queues = app.worker_settings._runs, {name: job.django_queues for name, job in jobs.items()}
        selected = {name: handler for name, handler in handlers.items() if runs(name, queues.get(name, ()))}
        yield WorkerHandlers(selected, destination_cache)


@contextlib.asynccontextmanager
async def _open_sender(settings: WorkerSettings, webhook_slots: int) -> AsyncIterator[Sender]:
    sender = Sender(
        max_connections=open_files.max_connections(settings, webhook_slots),
        # Webhook slots already limit each destination. A lower limit here would make leased webhooks wait.
        max_per_endpoint=webhook_slots or 100,
        file_limit=open_files.soft_limit(),
    )
    try:
        yield sender
    finally:
        await sender.close(grace_s=0.2)


def _webhook_handler(app: AppInternals, destination_cache: DestinationCache, sender: Sender) -> WebhookHandler:
    """Create the webhook handler, with callbacks that disable or enable destinations based on their responses."""
    breaker_rules = app.worker_settings.breaker

    async def on_gone(destination_id: str) -> None:
        await to_daemon_thread(switching.disable_gone, app.ledger, destination_id, breaker_rules.probe_us)
        destination_cache.invalidate()

    async def on_trial_result(destination_id: str, seq: int, delivered: bool) -> None:
        await to_daemon_thread(switching.record_probe, app.ledger, destination_id, seq, delivered=delivered)
        destination_cache.invalidate()

    # SQLite ledger time can stay ahead after the host clock is corrected, so use the host clock.
    clock = app.ledger.estimate if is_postgres(app.url) else wall_us
    return WebhookHandler(
        destination_cache,
        sender,
        app.confirms,
        on_gone,
        on_trial_result,
        clock,
        store_error_message=stores_error_messages(app),
    )
