"""Permission to choose the content of a queue's message, which can decide the tenant of the job that consumes it."""

from redrive.domain.actor import Actor
from redrive.domain.message import QueueMessage
from redrive.domain.message_copy import ConfiguredQueue
from redrive.errors import Forbidden


def require_message_permission(actor: str, queue: ConfiguredQueue | None, message: QueueMessage | None) -> None:
    """Raise :class:`Forbidden` if a message could start a job for a tenant that the actor may not access.

    Args:
        actor: The user who sends the message.
        queue: The queue that gets the message, or None if this process does not know its settings.
        message: The message, or None for any message.
    """
    if not isinstance(actor, Actor) or actor.tenants is None:
        return
    if queue is None:
        raise Forbidden(
            "sending to a queue that this application has not configured requires access to all tenants",
            param="handler",
            hint="add the queue to [queues] in redrive.toml",
        )
    if queue.find_tenants is not None and (message is None or not actor.tenants >= queue.find_tenants(message)):
        raise Forbidden(
            f"a message to queue {queue.name} could start a job for a tenant that {actor} cannot access",
            param="tenant",
            hint="enqueue the job directly, or use a token for all tenants",
        )
