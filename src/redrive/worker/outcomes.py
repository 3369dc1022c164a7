"""Mapping of handler exceptions, return values and confirm results to outcomes."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Collection, Mapping
from logging import Logger
from types import AsyncGeneratorType, GeneratorType
from typing import Final

from redrive.domain.job_options import is_listed
from redrive.domain.outcome import (
    CONFIRM_FAILED,
    NO_OP,
    Category,
    Flag,
    Outcome,
    OutcomeKind,
    outcome_from_confirmation,
)
from redrive.domain.signals import NoOp, NoOpInCalledTask, Permanent, Postponed, Retry, Snooze, Unknown
from redrive.errors import ConfigError, PayloadInvalid, TransactionTooLong

HANDLER_FAILED: Final = Outcome(OutcomeKind.RETRYABLE, Category.HANDLER_ERROR)
TIMED_OUT: Final = Outcome(OutcomeKind.UNKNOWN, Category.HANDLER_TIMEOUT)
NEVER_COMMITTED: Final = Outcome(
    OutcomeKind.RETRYABLE,
    Category.HANDLER_ERROR,
    flags=Flag.FINAL,
    message="the handler called complete_in, and returned without committing that transaction",
)
"""Neither retried nor replayed without a check, because the handler may have committed its work before the call."""
_UNKNOWN: Final = Outcome(OutcomeKind.UNKNOWN, Category.HANDLER_ERROR)
SIGNALS: Final = (Retry, Snooze, Permanent, NoOp, Unknown)
NOT_RETRIED: Final = Permanent(Category.HANDLER_ERROR)
"""The signal for an exception that ``retry_on`` does not list. Its category leaves the job's effect in doubt."""
_NEVER_RETRIED: Final = (NoOpInCalledTask, PayloadInvalid, TransactionTooLong)
_LAZY_TYPES: Final = (GeneratorType, AsyncGeneratorType, map, filter)
"""Lazy iterators, which do no work unless consumed."""


def check_outcomes(outcomes: object) -> dict[type[BaseException], Retry | Permanent | NoOp | Unknown]:
    """Validate a handler's ``outcomes`` mapping and return a copy. Raise :class:`ConfigError` if it is invalid."""
    if not isinstance(outcomes, Mapping):
        raise ConfigError("outcomes must be a dictionary, such as {TimeoutError: Unknown()}", param="outcomes")
    for exc_type, signal in outcomes.items():
        if not (isinstance(exc_type, type) and issubclass(exc_type, BaseException)):
            raise ConfigError("the keys of outcomes must be exception types", param="outcomes")
        if not isinstance(signal, SIGNALS):
            raise ConfigError(
                "each value of outcomes must be an instance: Retry(), Permanent(...), NoOp() or Unknown()",
                param="outcomes",
            )
    return dict(outcomes)


def signal_for(
    exc: BaseException, outcomes: Mapping[type[BaseException], BaseException], retry_on: Collection[str] | None
) -> BaseException:
    """Return the signal that a handler's options give an exception, or the exception itself if it is a plain failure.

    The most specific class in ``outcomes`` or ``retry_on`` decides. In a group, the most cautious member does.
    """
    signal = _declared_signal(exc, outcomes, retry_on)
    if signal is None:
        signal = exc if retry_on is None else NOT_RETRIED
    if not isinstance(exc, BaseExceptionGroup):
        return signal
    declared = (_declared_signal(member, outcomes, retry_on) for member in _members(exc))
    # One member's NoOp is no success, because a task group has cancelled its other tasks.
    return max((signal if isinstance(member, NoOp | None) else member for member in declared), key=_caution)


def _declared_signal(
    exc: BaseException, outcomes: Mapping[type[BaseException], BaseException], retry_on: Collection[str] | None
) -> BaseException | None:
    """Return the signal that an exception is or is mapped to, or None if neither it nor the options define one."""
    if isinstance(exc, SIGNALS):
        return exc
    for exc_type in type(exc).__mro__:
        if exc_type in outcomes:
            return outcomes[exc_type]
        if retry_on and is_listed(exc_type, retry_on):
            return exc
    return exc if isinstance(exc, _NEVER_RETRIED) else None


def _members(exc: BaseException) -> list[BaseException]:
    """Return the exceptions in a group and its nested groups."""
    if isinstance(exc, BaseExceptionGroup):
        return [member for child in exc.exceptions for member in _members(child)]
    return [exc]


def _caution(signal: BaseException) -> int:
    """Rank a signal by the harm of ignoring it."""
    ranks = {NoOp: 0, Snooze: 1, Retry: 2, BaseException: 3, Permanent: 4, Unknown: 5}
    return next(ranks[cls] for cls in type(signal).__mro__ if cls in ranks)


def error_name(exc: BaseException) -> str:
    """Return the exception's class name as it appears in a traceback."""
    exc_type = type(exc)
    return (
        exc_type.__qualname__ if exc_type.__module__ == "builtins" else f"{exc_type.__module__}.{exc_type.__qualname__}"
    )[:200]


def outcome_of(signal: BaseException) -> Outcome:
    """Map an exception raised by a handler to an outcome."""
    if isinstance(signal, Snooze):
        return Outcome(
            OutcomeKind.RETRYABLE,
            Category.RETRY_REQUESTED,
            retry_after_us=signal.after_us,
            flags=Flag.TOLD_TO_WAIT | Flag.SNOOZED,
            block_destination=signal.block,
        )
    if isinstance(signal, Retry):
        return Outcome(
            OutcomeKind.RETRYABLE,
            Category.RETRY_REQUESTED,
            retry_after_us=signal.after_us,
            flags=Flag.TOLD_TO_WAIT if isinstance(signal, Postponed) else Flag.NONE,
            block_destination=signal.block,
        )
    if isinstance(signal, Permanent):
        return Outcome(OutcomeKind.PERMANENT, signal.category)
    if isinstance(signal, _NEVER_RETRIED):
        return outcome_of(NOT_RETRIED)
    if isinstance(signal, NoOp):
        return NO_OP
    if isinstance(signal, Unknown):
        return _UNKNOWN
    return HANDLER_FAILED


def is_failure(ending: object) -> bool:
    """Return whether a handler that raised or returned ``ending`` has failed.

    An error in its cleanup then must not replace that failure, which may forbid a retry. Otherwise, the error fails the
    attempt, because the cleanup may have been the commit.
    """
    kind = ending if isinstance(ending, type) else type(ending)
    return issubclass(kind, BaseException) and not issubclass(kind, NoOp)


def invalid_result_error(value: object) -> BaseException | None:
    """Return the exception to report if a handler returned an exception, lazy iterator or uncalled function."""
    if isinstance(value, BaseException) or (isinstance(value, type) and issubclass(value, BaseException)):
        try:
            raise value  # treat "return Retry()" and "return Retry" like "raise"
        except BaseException as exc:
            return exc
    if isinstance(value, _LAZY_TYPES):
        return TypeError(f"the handler returned a {type(value).__name__}, whose work never ran: loop over it")
    if inspect.isroutine(value):
        return TypeError("the handler returned a function that it did not call: are parentheses missing?")
    return None


async def confirm_effect(
    ask: Callable[[], Awaitable[object]], within_s: float | None, log: Logger, whose: str
) -> Outcome | None:
    """Call a confirm function. Return None if no earlier attempt took effect and the delivery may run.

    ``whose`` prefixes the log message if the function raises or times out.
    """
    try:
        async with asyncio.timeout(within_s) as timeout:
            return outcome_from_confirmation(await ask())
    except Exception as exc:
        if timeout.expired():
            log.error("%s has a confirm function that timed out after %g s", whose, within_s)
        else:
            log.error("%s has a confirm function that raised", whose, exc_info=exc)
        return CONFIRM_FAILED
