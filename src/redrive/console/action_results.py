"""The result of a form's action, which a cookie carries to the page that follows it.

The page's URL names the result, so that it survives a refresh and appears in no other tab. The text is not in the URL,
where a link could forge it.
"""

import secrets
import textwrap
from collections.abc import Sequence
from typing import Final, NamedTuple

from starlette.requests import Request
from starlette.responses import Response

from redrive.access.browser import pack_cookie, set_cookie, unpack_cookie
from redrive.health.outlook import BacklogOutlook

RESULT_PARAM: Final = "done"
_COOKIE: Final = "redrive_result"
_LIFETIME_S: Final = 300
_MAX_COOKIE_BYTES: Final = 2_000
"""Leaves room for the other headers in a proxy's 4 KiB buffer."""
_MAX_LINE_CHARS: Final = 400


class ActionResult(NamedTuple):
    """An action's result, with a line for each part of its work that it could not do."""

    message: str
    shortfalls: Sequence[str] = ()

    @classmethod
    def with_outlook(cls, message: str, outlook: BacklogOutlook | None) -> ActionResult:
        """Follow a message with the number of deliveries that can start, and the reasons that the others cannot."""
        if outlook is None:
            return cls(message)
        shortfalls = [
            f"{reason.count} delayed: {_shorten(reason.summary)}. Who can change this: {reason.changed_by}."
            for reason in outlook.reasons
        ]
        return cls(f"{message} {outlook.summary}", shortfalls)

    @classmethod
    def of_cancellation(cls, cancelled: int, running: int) -> ActionResult:
        """Report the cancelled deliveries, and those whose running attempt can still succeed."""
        shortfalls = [f"{running:,} running will be cancelled unless the attempt succeeds."] if running else []
        return cls(f"{cancelled:,} cancelled.", shortfalls)


def new_result_id() -> str:
    """Return a value for :data:`RESULT_PARAM`."""
    return secrets.token_hex(4)


def store_result(
    request: Request, response: Response, origin: str | None, key: Sequence[str], at: int, result: ActionResult
) -> None:
    """Attach a result to a redirect. ``key`` is the result's ID and the user's name."""
    for shown in range(len(result.shortfalls), -1, -1):
        lines = list(result.shortfalls[:shown])
        if omitted := len(result.shortfalls) - shown:
            lines.append(f"Reasons not shown: {omitted}.")
        if len(value := pack_cookie([key, at, _shorten(result.message), lines])) <= _MAX_COOKIE_BYTES:
            break
    set_cookie(request, response, _COOKIE, value, _LIFETIME_S, origin)


def load_result(request: Request, user: str) -> tuple[int, ActionResult] | None:
    """Return the time and result of this user's action that led to the requested page, if the cookie still has it."""
    match unpack_cookie(request, _COOKIE):
        case [key, int(at), str(message), list(lines)] if key == [request.query_params.get(RESULT_PARAM), user]:
            return at, ActionResult(message, lines)
    return None


def _shorten(text: str) -> str:
    return textwrap.shorten(text, _MAX_LINE_CHARS, placeholder="…")
