"""Background execution of the sweep pages' counts and actions, which can read whole tables of the application."""

import secrets
import time
from collections.abc import Callable, Hashable
from typing import Any, Final, NamedTuple

from starlette.responses import Response

from redrive.console.background_queries import RESULT_TTL_S, BackgroundQuery
from redrive.console.request_context import UserContext
from redrive.errors import Conflict, InvalidInput, RedriveError

_BRIEF_WAIT_S: Final = 0.75
"""Seconds for which a request waits for a new task, before the page reports that the task is still running."""
_SLOW_COUNT_S: Final = 0.5
"""A count that takes longer is not repeated for every request."""
_FAILURE_TTL_S: Final = 30.0
"""Seconds for which a page shows the error of a slow count, before it counts again."""
_RESUBMIT_S: Final = 60.0
"""Seconds for which a repeated submission gets the first one's result."""


class Measurement[T](NamedTuple):
    """The result of counting rows, or the error that prevented it."""

    result: T | RedriveError
    at: int
    is_slow: bool


def measure[T](visit: UserContext, key: Hashable, count: Callable[[], T], *, repeat: bool) -> Measurement[T] | None:
    """Count rows in the background, and return None until the count has finished.

    With ``repeat``, or after an error, every request counts again unless the last count was slow. Otherwise the first
    result is kept.
    """
    task = visit.background_queries.find(key)
    if task is None or _is_outdated(task, repeat=repeat):
        task = visit.background_queries.begin([key], lambda: _measure(visit, count), lengthy=True)
    return task.result() if task.wait(_BRIEF_WAIT_S) else None


def _is_outdated(task: BackgroundQuery, *, repeat: bool) -> bool:
    if not task.done:
        return False
    if task.failed:
        return task.age_s > _FAILURE_TTL_S
    measurement = task.result()
    if isinstance(measurement.result, RedriveError):
        return not measurement.is_slow or task.age_s > _FAILURE_TTL_S
    return repeat and (not measurement.is_slow or task.age_s > RESULT_TTL_S)


def measure_again[T](visit: UserContext, key: Hashable, count: Callable[[], T]) -> T:
    """Count rows in this thread, and replace the result that the page shows. Raises the count's error."""
    measurement = _measure(visit, count)
    visit.background_queries.begin([object(), key], lambda: measurement, beside=False)
    if isinstance(measurement.result, RedriveError):
        raise measurement.result
    return measurement.result


def _measure[T](visit: UserContext, count: Callable[[], T]) -> Measurement[T]:
    started_s = time.monotonic()
    result: T | RedriveError
    try:
        result = count()
    except RedriveError as exc:
        result = exc
    return Measurement(result, visit.now, is_slow=time.monotonic() - started_s > _SLOW_COUNT_S)


def displayed_count(visit: UserContext) -> int:
    """Return the number of rows that the form's page showed."""
    text = visit.displayed_values.get("rows", "")
    if not text.isdecimal() or len(text) > 18:
        raise InvalidInput("the form does not identify a preview", hint="review the counts and submit it again")
    return int(text)


def refuse_more_rows(displayed: int, current: int) -> None:
    """Raise :class:`Conflict` if an action would affect more rows than its page showed.

    Fewer rows are accepted, because the application also deletes rows and places holds.
    """
    if current > displayed:
        message = f"nothing was changed, because the number of rows grew from {displayed:,} to {current:,}"
        raise Conflict(message, hint="review the new counts and submit the form again")


def start(visit: UserContext, action: Callable[[], Any], page: str, **query: object) -> Response:
    """Start an action, and redirect to the ``page`` that follows it. A double submission starts it once."""
    task_id = secrets.token_hex(8)
    submission = (str(visit.actor), visit.requested_path, tuple(visit.form.items()))
    task = visit.background_queries.begin(
        [submission, ("sweep", page, task_id)], action, about=(task_id, visit.form), good_s=_RESUBMIT_S, lengthy=True
    )
    if task.wait(_BRIEF_WAIT_S):
        task.result()  # raise a refusal now, because the next request may reach another process
    return visit.redirect(page, **query, task=task.about[0])


def follow(
    visit: UserContext, page: str, title: str, show_result: Callable[[Any], Response], *, otherwise: str
) -> Response | None:
    """Show the progress or result of the action that :func:`start` began.

    Return None if the page should show its form, because there is no action or it failed. Redirect to ``otherwise`` if
    this process does not know the action.
    """
    if (task_id := visit.param("task")) is None:
        return None
    task = visit.background_queries.find(("sweep", page, task_id))
    if task is None:
        return visit.redirect(otherwise)
    if not task.wait(_BRIEF_WAIT_S):
        return render_pending(visit, title, "Submitting the form again does not repeat it.")
    try:
        return show_result(task.result())
    except RedriveError as exc:
        visit.error, visit.form, visit.stands = exc, task.about[1], page
        return None


def render_pending(visit: UserContext, title: str, note: str = "Counting changes no rows.") -> Response:
    """Render the page that stands in for another until its task has finished."""
    return visit.page("sweep-task.html", "sweeps", title, note=note, failure=None)


def render_unavailable(visit: UserContext, title: str, failure: RedriveError, command: str) -> Response:
    """Report that this console cannot do something, usually without the policy or its database, and name a command."""
    visit.error = None
    response = visit.page("sweep-task.html", "sweeps", title, failure=failure, command=command)
    response.status_code = failure.http_status
    return response
