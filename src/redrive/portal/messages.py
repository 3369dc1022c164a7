"""Text for customers: confirmations, error pages, and the library's errors as sentences."""

import math
from collections.abc import Mapping
from typing import Final, NamedTuple

from redrive.domain.text import plural
from redrive.errors import InvalidInput, RateLimited, RedriveError
from redrive.portal import reports
from redrive.portal.reports import Confirmation


class ErrorPage(NamedTuple):
    """A page that shows only a heading and an explanation. ``{name}`` in the text is the product's name."""

    status: int
    title: str
    text: str


NOT_FOUND: Final = ErrorPage(404, "Page not found", "It may have been removed, or it may belong to another account.")
SIGNED_OUT: Final = ErrorPage(403, "You are signed out", "Open this page again from {name} to manage your webhooks.")
LINK_EXPIRED: Final = ErrorPage(
    403, "This link has expired", "Each link works once, for a short time. Open this page again from {name}."
)
LINK_FOR_OTHER_ACCOUNT: Final = ErrorPage(
    409, "This link is for another account", "Switch to that account in {name}, and open your webhooks from there."
)
LINK_CANNOT_RESTRICT: Final = ErrorPage(
    409, "This link is read-only", "It cannot be used while you are signed in to {name} with full access."
)
ACCOUNT_CHANGED: Final = ErrorPage(
    409,
    "You have switched accounts",
    "Nothing was changed, because this page belongs to a different account. To use it, switch back in {name}.",
)
READ_ONLY: Final = ErrorPage(
    403, "You have read-only access", "Nothing was changed. Ask an administrator of your {name} account for access."
)
CHOOSE_ACCOUNT: Final = ErrorPage(409, "Choose an account", "Select the account whose webhooks you want to manage.")
CROSS_SITE: Final = ErrorPage(403, "The request was blocked", "Nothing was changed. Go back and try again.")
BAD_FORM: Final = ErrorPage(400, "The form could not be read", "Nothing was changed. Go back and try again.")
FORM_TOO_LARGE: Final = ErrorPage(
    413, "The form is too large", "Nothing was changed. Shorten your input and try again."
)
SERVER_FAULT: Final = ErrorPage(500, "Something went wrong", "The problem is on our side. Try again in a few minutes.")
UNAVAILABLE: Final = SERVER_FAULT._replace(status=503)
NOTICES: Final = {
    "not-found": NOT_FOUND,
    "signed-out": SIGNED_OUT,
    "account-changed": ACCOUNT_CHANGED,
    "read-only": READ_ONLY,
    "cross-site": CROSS_SITE,
    "bad-form": BAD_FORM,
    "form-too-large": FORM_TOO_LARGE,
    "fault": SERVER_FAULT,
    "unavailable": UNAVAILABLE,
}
"""The pages in which a POST can end, by their names in a URL."""
STALE_FORM: Final = (
    "Nothing was changed, because the endpoint was edited after you opened this page. Review it, and try again."
)

_CONFIRMATIONS: Final = {
    "created": "The endpoint was added. Reveal its signing secret, then send an example to test it.",
    "updated": "Your changes were saved.",
    "disabled": "The endpoint was disabled.",
    "removed": "The endpoint was removed.",
    "rotated": "The signing secret was rotated. Reveal the new secret, and update your server.",
    "header-saved": "The header was saved.",
    "header-removed": "The header was removed.",
    "erased": "The payload was erased.",
}
_SUBJECTS: Final = {
    "description": "the description",
    "event_type": "the event type",
    "event_types": "an event type",
    "channels": "a channel",
}
"""The customer's words for the arguments whose names begin an error's message."""
_URL_EXAMPLE: Final = "a full URL looks like https://example.com/webhooks"


def confirmation(query: Mapping[str, str]) -> Confirmation | None:
    """Return the confirmation that a redirect names in its query. The URL never supplies the text itself."""
    done = query.get("done", "")
    if done in reports.ACTIONS:
        return reports.describe(done, query.get("report", ""))
    return Confirmation(_CONFIRMATIONS[done]) if done in _CONFIRMATIONS else None


def explain(error: RedriveError) -> str:
    """Return an error as sentences for a customer.

    ``app.endpoints(tenant)`` writes its messages for customers. A hint is for developers, and is never included.
    """
    if isinstance(error, RateLimited):
        wait_s = math.ceil(error.retry_after_s or 60)
        wait = plural(wait_s, "second") if wait_s < 60 else plural(math.ceil(wait_s / 60), "minute")
        return f"Nothing was changed, because your account has made too many requests like this. Try again in {wait}."
    text = error.message
    if error.param in _SUBJECTS and text.startswith(f"{error.param} "):
        text = _SUBJECTS[error.param] + text.removeprefix(error.param)
    if error.param == "url" and error.code == InvalidInput.code:
        text = f"{text}; {_URL_EXAMPLE}"
    return " ".join(f"{clause[:1].upper()}{clause[1:].removesuffix('.')}." for clause in text.split("; "))
