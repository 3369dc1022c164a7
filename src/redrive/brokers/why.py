"""Adds the state of configured queues to the explanations of ``redrive why``."""

from collections.abc import Mapping
from dataclasses import replace

from redrive.brokers.health import statuses
from redrive.brokers.settings import QueueSettings
from redrive.errors import NotFound
from redrive.health.reasons import StateReason
from redrive.health.why import Insight, StatusExplanation
from redrive.ledger.base import Ledger


def why_with_queues(
    ledger: Ledger,
    queues: Mapping[str, QueueSettings],
    target: str | None,
    *,
    destination: str | None = None,
    handler: str | None = None,
    actor: str = "library",
) -> StatusExplanation:
    """Explain why work is waiting, like :meth:`Insight.why`, and add the state of the related broker queues."""
    name = target or destination
    if handler is None:
        related_queues = [queue for queue in queues.values() if name in (None, queue.name)]
    else:
        related_queues = [queue for queue in queues.values() if handler in (queue.consume, queue.handler)]
    try:
        explanation = Insight(ledger).why(target, destination=destination, handler=handler, actor=actor)
    except NotFound:
        if not related_queues:
            raise
        kind, subject = ("handler", handler) if handler else ("destination", related_queues[0].name)
        text = f"nothing is waiting in the ledger for {kind} {subject}"
        explanation = StatusExplanation(
            kind, subject, subject, ledger.estimate(), text, "nothing", None, None, (), None, (), None
        )
    queue_statuses = sorted(statuses(ledger, related_queues), key=lambda status: (status.is_up, status.problem is None))
    reasons = [
        StateReason(f"queue_{status.state}", f"queue {status.summary}")
        for status in queue_statuses
        if status.problem or name or handler
    ]
    if name and related_queues and (consumer := related_queues[0].consume):
        reasons.append(
            StateReason("queue_consumed", f"for its consumed messages, run: redrive why --handler {consumer}")
        )
    # If nothing waits in the ledger, a queue that was named or has a problem or backlog becomes the main reason.
    if explanation.code == "nothing" and reasons and (name or queue_statuses[0].problem or queue_statuses[0].messages):
        main_reason = reasons.pop(0)
        explanation = replace(explanation, code=main_reason.code, text=main_reason.text)
    return replace(explanation, also=(*explanation.also, *reasons))
