"""Instructions for storing exception messages, which redrive omits unless it is configured to keep them."""

from redrive.domain.handlers import QUEUE_PREFIX, SWEEPS, WEBHOOK, is_http_job
from redrive.domain.outcome import Category


def missing_message_hint(
    handler: str, error: str | None, message: str | None, category: str | None = None
) -> str | None:
    """Explain how to store messages, if a failure has an exception class (``error``) but no message.

    ``Permanent`` stores no class, and is recognised by its default ``category``.
    Returns None for redrive's own handlers, which have no such setting.
    """
    is_permanent = category == Category.REJECTED and not handler.startswith(QUEUE_PREFIX)
    if not (error or is_permanent) or message or handler in (WEBHOOK, *SWEEPS):
        return None
    if handler.startswith(QUEUE_PREFIX):
        remedy = "set store_error_message = true on the queue, or pass store_error_message=True to Celery's capture()"
    elif is_http_job(handler):
        remedy = "set store_error_message = true in redrive.toml, and restart the workers"
    else:
        remedy = "set store_error_message = true in redrive.toml or on the handler, and restart the workers"
    return f"no exception message was stored; to store future messages, redacted and visible to viewers, {remedy}"
