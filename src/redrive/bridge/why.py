"""Adds the state of configured queues to the explanations of ``redrive why``."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from redrive.bridge.health import statuses
from redrive.bridge.settings import QueueSettings
from redrive.errors import NotFound
from redrive.insight.reasons import StateReason
from redrive.insight.why import Insight, StatusExplanation
from redrive.ledger.base import Ledger


def why_with_queues(
    ledger: Ledger,
    queues: Mapping[str, QueueSettings],
    target: str | None,
    *,
    destination: str | None,
    handler: str | None,
    actor: str = "library",
) -> StatusExplanation:
    """Explain a target like :meth:`Insight.why`, adding a ``queue_STATE`` reason for each queue that it involves."""
    name = target or destination
    if handler is None:
        related = [queue for queue in queues.values() if name in (None, queue.name)]
    else:
        related = [queue for queue in queues.values() if handler in (queue.consume, queue.handler)]
    try:
        because = Insight(ledger).why(target, destination=destination, handler=handler, actor=actor)
    except NotFound:
        if not related:
            raise
        kind, subject = ("handler", handler) if handler else ("destination", related[0].name)
        text = f"nothing is waiting in the ledger for {kind} {subject}"
        because = StatusExplanation(
            kind, subject, subject, ledger.estimate(), text, "nothing", None, None, (), None, (), None
        )
    found = sorted(statuses(ledger, related), key=lambda status: (status.is_up, status.problem is None))
    reasons = [
        StateReason(f"queue_{one.state}", f"queue {one.summary}") for one in found if one.problem or name or handler
    ]
    if name and related and (consumer := related[0].consume):
        reasons.append(
            StateReason("queue_consumed", f"for its consumed messages, run: redrive why --handler {consumer}")
        )
    if because.code == "nothing" and reasons and (name or found[0].problem or found[0].messages):
        first = reasons.pop(0)
        because = replace(because, code=first.code, text=first.text)
    return replace(because, also=(*because.also, *reasons))
