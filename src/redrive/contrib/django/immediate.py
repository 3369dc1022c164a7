"""Runs typed tasks as they are enqueued, in tests that select Django's ``ImmediateBackend``."""

import asyncio
import contextvars
import inspect
import json
import logging
import weakref
from collections.abc import Awaitable, Iterable, Mapping
from datetime import timedelta
from functools import partial
from types import SimpleNamespace
from typing import Any, Final, cast

from asgiref.sync import async_to_sync, sync_to_async
from django.conf import settings

from redrive.app import Redrive
from redrive.contrib.django.databases import is_testing
from redrive.domain.delivery import Lease
from redrive.domain.envelope import payload_hash
from redrive.domain.handlers import customer_tenant
from redrive.domain.identity import from_text
from redrive.domain.payload_size import LARGEST_PAYLOAD
from redrive.domain.ports import LeaseGuard
from redrive.domain.sensitive import is_encrypted
from redrive.domain.signals import NoOp, NoOpInCalledTask
from redrive.errors import JobFailed, ResultUnavailable
from redrive.jobs.producer.results import Job
from redrive.jobs.results import Results
from redrive.ledger.base import Ledger
from redrive.ledger.queries import timeline
from redrive.ledger.statements import sql
from redrive.ledger.tables.pools import stored_options
from redrive.ledger.tx import Tx
from redrive.process.ownership import WorkOwner, adopt_task, marking_subprocesses, track_threads_and_processes
from redrive.process.running_job import IS_SENSITIVE, RUNNING_JOB
from redrive.worker import scopes
from redrive.worker.awaitables import JOB_LOOP, await_nested
from redrive.worker.context import HANDLER, Context
from redrive.worker.jobs import Function, JobHandler
from redrive.worker.middleware import with_middleware
from redrive.worker.outcomes import error_name, invalid_result_error
lazy from redrive.runtime.internals import AppInternals

_GUARD: Final = cast("LeaseGuard", SimpleNamespace(holds=lambda: True, is_stopping=False))
_log = logging.getLogger("redrive.django")


class ImmediateJobs:
    """Gives each new job one attempt in the caller's thread. As in Django, the outcome is kept only in memory."""

    def __init__(self, app: Redrive) -> None:
        self._app = app
        self._outcomes: dict[str, object] = {}
        """The JSON result of each job that has run, or the exception that reading it raises."""

    @property
    def is_enabled(self) -> bool:
        """Whether a test has selected ``ImmediateBackend``. It is also Django's default, which does not count."""
        if not is_testing() or AppInternals(self._app).is_sandboxed or not settings.is_overridden("TASKS"):
            return False
        return str(settings.TASKS.get("default", {}).get("BACKEND")).endswith(".ImmediateBackend")

    def results(self) -> Results:
        """Return the API that reads the results of these jobs."""
        return _ImmediateResults(self._app.ledger, self._outcomes)

    def run(self, jobs: Iterable[Job]) -> None:
        """Run the jobs that are new, due and belong to a typed task."""
        for job in jobs:
            if job.created:
                self._outcomes.pop(job.delivery_id, None)  # an earlier test may have used its key
                lease, is_due = self._read(job.delivery_id)
                handler = AppInternals(self._app).job_handlers.get(lease.handler)
                if is_due and handler and handler.dump_result and inspect.isfunction(handler.function):
                    owner, attempt = WorkOwner(customer_tenant(lease.tenant)), partial(self._attempt, handler, lease)
                    with marking_subprocesses():
                        self._outcomes[job.delivery_id] = contextvars.copy_context().run(owner.call, attempt)

    def _read(self, delivery_id: str) -> tuple[Lease, bool]:
        query, connection = partial(_read_job, delivery_id), self._app.current_transaction()
        return self._app.ledger.read_sync(query) if connection is None else self._app.ledger.run_in(connection, query)

    def _attempt(self, handler: JobHandler, lease: Lease) -> object:
        if is_encrypted(lease.content_type):
            lease = AppInternals(self._app).cipher.decrypt_lease(lease)
        context = Context(lease, _GUARD, None)
        track_threads_and_processes()
        scopes.copy_decimal_context()
        HANDLER.set(handler.name)
        IS_SENSITIVE.set(lease.is_sensitive)
        RUNNING_JOB.set(weakref.ref(context))
        try:
            payload = handler.decoders.decode(
                lease.envelope_version, lease.content_type, lease.payload, lease.payload_hash
            )
            middleware = self._app.hooks._registered.job
            function = with_middleware(handler, middleware).function
            if not handler.is_async and any(map(inspect.isasyncgenfunction, middleware)):
                value = async_to_sync(_call_beside_loop)(function, context, payload)
            else:
                value = function(context, payload)
            if inspect.isawaitable(value):
                value = async_to_sync(_wait_for)(value)
            if (error := invalid_result_error(value)) is not None:
                raise error
        except Exception as exc:
            if isinstance(exc, NoOp) and not isinstance(exc, NoOpInCalledTask):
                return None
            _log.warning("%s: handler %s raised", context.delivery_id, handler.name, exc_info=exc)
            failure = JobFailed(f"job {context.delivery_id} ({handler.name}) raised {error_name(exc)}")
            failure.__cause__ = exc
            return failure
        try:
            return json.loads(json.dumps(handler.dump_result(value, LARGEST_PAYLOAD))) if handler.dump_result else None
        except Exception:
            return ResultUnavailable(f"job {context.delivery_id} succeeded, but its result cannot be stored as JSON")


class _ImmediateResults(Results):
    """Returns results at once, because no worker would finish a job that has not run."""

    def __init__(self, ledger: Ledger, outcomes: Mapping[str, object]) -> None:
        super().__init__(ledger)
        self._outcomes = outcomes

    def wait(self, delivery_id: str, timeout: float | timedelta | str | None = None) -> Any:
        if delivery_id not in self._outcomes:
            raise ResultUnavailable(
                f"job {delivery_id} has not run, because ImmediateBackend runs only typed tasks that are due",
                hint="use DjangoSandbox(eager=True) to run delayed jobs",
            )
        if isinstance(outcome := self._outcomes[delivery_id], Exception):
            raise outcome
        return outcome

    async def wait_async(self, delivery_id: str, timeout: float | timedelta | str | None = None) -> Any:
        return self.wait(delivery_id)


def _read_job(delivery_id: str, tx: Tx, now: int = 0) -> tuple[Lease, bool]:
    """Describe a job's only attempt, and return whether it was due when it was enqueued."""
    seq = timeline.resolve_seq(tx, delivery_id)
    view = timeline.load_delivery(tx, seq)
    ((content_type, body),) = tx.rows(sql("payload"), (seq,))
    lease = Lease(
        seq=seq,
        delivery_id=from_text("dlv", delivery_id),
        handler=view.handler,
        tenant=view.tenant,
        scope=view.scope,
        destination=view.destination,
        generation=0,
        attempt=1,
        max_attempts=1,
        deadline_at=view.deadline_at,
        fence=1,
        started_at=view.first_queued_at,
        leased_until=view.deadline_at,
        deferrals=0,
        ambiguous=False,
        envelope_version=view.envelope_version,
        content_type=content_type,
        payload=bytes(body),
        payload_hash=payload_hash(content_type, bytes(body)),
        policy_version=int(view.policy_version),
        event_id=None,
        event_type=None,
        occurred_at=None,
        options=stored_options(tx, seq),
    )
    return lease, view.first_due_at <= view.first_queued_at


async def _call_beside_loop(function: Function, context: Context, payload: object) -> object:
    """Run a sync job in the caller's thread, with an event loop for its async middleware."""
    adopt_task()
    JOB_LOOP.set(asyncio.get_running_loop())
    return await await_nested(await sync_to_async(function)(context, payload))


async def _wait_for(work: Awaitable[object]) -> object:
    adopt_task()
    return await work
