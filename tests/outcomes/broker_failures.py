"""Stand-ins for brokers, which cannot run on simulated time.

The dead letters of BullMQ and RabbitMQ enter through the adapter interface, and a real worker imports them. A Celery
failure enters as the report that ``capture`` stores when the broker is down.
"""

import asyncio
import contextlib
import json
from collections import defaultdict
from datetime import UTC, datetime
from functools import partial

from tests.outcomes.scenario import EPOCH_S

from redrive.brokers.adapters.sandbox import SandboxBroker
from redrive.brokers.broker import ReceivedMessage
from redrive.brokers.dead_letters import readers
from redrive.brokers.settings import QueueSettings
from redrive.domain.message import QueueMessage

ERRORS = {
    "rejection": ("AddressError", "send"),
    "other error": ("AccountClosed", "send"),
    "other function": ("AddressError", "render"),
    "errors": ("ConnectionError", "send"),
}
"""The exception class and the function of each result."""


class _DeadLetterQueue(SandboxBroker):
    def __init__(self):
        self._messages, self._has_messages = [], asyncio.Event()

    def add(self, messages):
        self._messages += messages
        self._has_messages.set()

    async def receive(self, limit, wait_s, *, dead=False):
        if not self._messages:
            self._has_messages.clear()
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._has_messages.wait(), wait_s)
        batch, self._messages = self._messages[:limit], self._messages[limit:]
        return batch


class Brokers:
    """The queues of a scenario's subjects."""

    def __init__(self, subjects):
        self._dead_letters = defaultdict(_DeadLetterQueue)
        self.queues = {subject.group: self._settings(subject.group, subject.way) for subject in subjects}
        readers._READERS = {}  # RabbitMQ's dead letters are otherwise read by a second adapter

    def _settings(self, name, kind):
        options = {} if kind == "celery" else {"url": "redis://127.0.0.1", "auto_import": True}
        if kind == "rabbitmq":
            options |= {"url": "amqp://127.0.0.1", "dead": f"{name}-dlq"}
        return QueueSettings(name, kind, queue=name, adapter=lambda settings: self._dead_letters[name], **options)

    def add_failures(self, app, queue_name, failures):
        """Add (job ID, job, result) failures, each at its job's own time. A dead letter's key is the job ID."""
        queue = self.queues[queue_name]
        if queue.kind == "celery":
            _capture(app, queue, failures)
        else:
            create = _bullmq_job if queue.kind == "bullmq" else _rabbitmq_message
            self._dead_letters[queue_name].add([create(queue_name, *failure) for failure in failures])


def _traceback(result):
    error, function = ERRORS[result]
    return f'Traceback (most recent call last):\n  File "/app/shop/tasks.py", line 7, in {function}\n{error}: failed'


def _bullmq_job(queue, job_id, job, result):
    failed_ms = round((EPOCH_S + job.at) * 1000)
    origin = {"queue": queue, "job_id": str(job_id), "timestamp": failed_ms, "finished_on": failed_ms}
    attributes = {"failedReason": "failed", "stacktrace": json.dumps([_traceback(result)])}
    message = QueueMessage(b'{"job":%d}' % job_id, {"name": job.subject}, origin=origin)
    return ReceivedMessage(message, str(job_id), attributes=attributes)


def _rabbitmq_message(queue, job_id, job, result):
    """Return a plain message, whose only cause is the broker's reason."""
    reason = "rejected" if result == "rejection" else "delivery_limit"
    failed_at = datetime.fromtimestamp(EPOCH_S + job.at // 1, UTC)
    death = {"queue": queue, "reason": reason, "count": 1, "exchange": "", "routing-keys": [queue], "time": failed_at}
    return ReceivedMessage(QueueMessage(b'{"job":%d}' % job_id, {"x-death": [death]}), str(job_id))


def _capture(app, queue, failures):
    from redrive.brokers.dead_letters.results import store_results
    from redrive.contrib.celery.letters import to_result
    from redrive.contrib.celery.reports import TaskFailure, TaskRoute

    def report(job_id, job, result):
        payload = [[job_id], {"tenant": job.tenant}, {}]
        return TaskFailure(
            name=job.subject,
            id=str(job_id),
            headers={"task": job.subject, "id": str(job_id)},
            properties={},
            content_type="application/json",
            body=json.dumps(payload).encode(),
            payload=payload,
            route=TaskRoute("celery", None, None),
            error=ERRORS[result][0],
            message=None,
            traceback=_traceback(result),
            code=None,
            package="shop",
            at=round((EPOCH_S + job.at) * 10**6),
            size=0,
        )

    results = [to_result(report(*failure), queue, lambda task: task.kwargs["tenant"]) for failure in failures]
    app.ledger.transact_sync(partial(store_results, ledger=app.ledger, queue=queue, results=results))
