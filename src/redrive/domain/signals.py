"""Exceptions that a handler raises to report the outcome of a job."""

from datetime import timedelta

from redrive.domain.outcome import Category
from redrive.domain.values import duration_us
from redrive.errors import InvalidInput

_ALLOWED_CATEGORIES = frozenset(
    {
        Category.PAYLOAD_INVALID,
        Category.POLICY,
        Category.REJECTED,
        Category.GONE,
        Category.HANDLER_ERROR,
        Category.HTTP_4XX,
        Category.HTTP_5XX,
        Category.HTTP_429,
    }
)


class Signal(Exception):
    """Base class of the exceptions that a handler raises to report an outcome."""


class Retry(Signal):
    """Raise from a handler to retry the job, if its retry budget allows.

    Args:
        after: Minimum delay: seconds, a timedelta or a string such as ``"5m"``, up to ten years. Defaults to the
            policy's backoff.
        block: Also delay all other deliveries to the same destination, as after HTTP 429. They use no attempts while
            waiting.

    Raises:
        InvalidInput: ``after`` is invalid, or ``block`` is set without it.
    """

    def __init__(self, after: float | timedelta | str | None = None, *, block: bool = False) -> None:
        super().__init__(*(() if after is None else (after,)))
        self.after_us = None if after is None else duration_us(after, "after")
        self.block = block
        if block and not self.after_us:
            raise InvalidInput(
                "block=True requires a positive delay in after",
                param="after",
                hint='for example Retry("30s", block=True)',
            )

    def __str__(self) -> str:
        return "retry"


class Snooze(Retry):
    """Raise from a handler to run the job again later, without using an attempt.

    The job is dead-lettered if the delay would reach its retry policy's ``max_age``.

    Args:
        delay: Time to wait: seconds, a timedelta or a string such as ``"10s"``. The job waits at least one second.

    Raises:
        InvalidInput: ``delay`` is invalid.
    """

    def __init__(self, delay: float | timedelta | str) -> None:
        super().__init__(timedelta(microseconds=duration_us(delay, "delay")))

    def __str__(self) -> str:
        return "snooze"


class Postponed(Retry):
    """Raised by built-in handlers to retry later without using an attempt.

    The whole destination waits. With ``alone`` only this delivery does, because it needs a different worker.
    """

    def __init__(self, after: timedelta | str, *, alone: bool = False) -> None:
        """Delay the whole destination by ``after``, or with ``alone`` only this delivery."""
        super().__init__(after, block=not alone)


class Permanent(Signal):
    """Raise from a handler to dead-letter the job immediately, without retrying.

    Args:
        category: ``rejected`` (the default), ``payload_invalid``, ``policy``, ``gone``, ``handler_error``,
            ``http_4xx``, ``http_5xx`` or ``http_429``. Any other value is treated as the reason, as in ``Permanent("no
            such address")``.
        *reason: An explanation, which is logged. It is stored only with ``store_error_message``.
    """

    def __init__(self, category: Category | object = Category.REJECTED, *reason: object) -> None:
        # Accept any argument: raising here would turn a permanent failure into a retry.
        super().__init__(category, *reason)
        is_category = isinstance(category, str) and category in _ALLOWED_CATEGORIES
        self.category = Category(str(category)) if is_category else Category.REJECTED
        self.reason = " ".join(map(str, reason if is_category else self.args))
        """The human-readable reason, or an empty string."""

    def __str__(self) -> str:
        return self.reason or "permanent"


class Unknown(Signal):
    """Raise from a handler if the job may or may not have taken effect. The policy's ``on_unknown`` rule applies."""


class NoOp(Signal):
    """Raise from a handler if there was nothing to do. The delivery finishes successfully as ``no_op``."""


class NoOpInCalledTask(NoOp):
    """The ``NoOp`` of a task that a job called directly. If uncaught, it dead-letters the job, which is unfinished."""
