"""Text for customers: confirmations, error pages, and the library's errors rewritten as sentences."""

import math
import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from redrive.errors import RateLimited, RedriveError
from redrive.portal.formatting import count_of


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
    "updated-failing": "Your changes were saved. If they fix the endpoint, resume it next.",
    "resumed": "The endpoint was resumed. Missed and waiting events are being sent, oldest first.",
    "disabled": "The endpoint was disabled.",
    "removed": "The endpoint was removed.",
    "rotated": "The signing secret was rotated. Reveal the new secret, and update your server.",
    "header-saved": "The header was saved.",
    "header-removed": "The header was removed.",
    "example": "The example was queued for sending.",
    "resent": "The event was queued for sending again.",
    "erased": "The payload was erased.",
}
_REWRITES: Final = (
    (r"^plain http.*", "the URL must start with https://"),
    (r"^the URL( is empty| is not of the form|'s scheme).*", "enter a full URL, such as https://example.com/webhooks"),
    (r"^(\S+) is not a public address", r"the host \1 is not a public address"),
    (r"^description ", "the description "),
    (r"^event_types ", "an event type "),
    (r"^channels ", "a channel "),
    (r"an event filter", "a pattern"),
    (r" or a lone surrogate", ""),
)
_INTERNAL_TERM: Final = re.compile(
    r"(?<![\w.-])(redrive|ledger|tenant|destination|dead.letter|lease|worker|ssrf|replay|sweep)(s|ed)?(?![\w.-])",
    re.IGNORECASE,
)
"""Matches whole words only, because a customer's host name or event type may contain one."""


def confirmation(query: Mapping[str, str]) -> str | None:
    """Return the confirmation that a redirect names in its query. The URL never supplies the text itself."""
    done, count = query.get("done", ""), query.get("count", "")
    if done not in ("recovered", "recovered-part", "resumed-part") or not re.fullmatch(r"[0-9]{1,9}", count):
        return _CONFIRMATIONS.get(done)
    if done == "resumed-part":
        left_out = count_of(int(count), "failed event")
        return f"{_CONFIRMATIONS['resumed']} This leaves out {left_out}, because your server already has newer data."
    remainder = " More remain. Repeat this to send them too." if done == "recovered-part" else ""
    if int(count) == 0 and not remainder:
        return "There are no missed events in that period."
    return f"Sending {count_of(int(count), 'missed event')} again.{remainder}"


def explain(error: RedriveError) -> str:
    """Return an error as sentences for a customer. Its hint is for developers, and is never included."""
    if isinstance(error, RateLimited):
        wait_s = math.ceil(error.retry_after_s or 60)
        wait = count_of(wait_s, "second") if wait_s < 60 else count_of(math.ceil(wait_s / 60), "minute")
        return f"There have been too many requests. Try again in {wait}."
    text = error.message
    for pattern, replacement in _REWRITES:
        text = re.sub(pattern, replacement, text)
    if _INTERNAL_TERM.search(text):
        return "The request could not be completed. Check your input, or contact support."
    return " ".join(f"{clause[:1].upper()}{clause[1:].removesuffix('.')}." for clause in text.split("; "))
