"""The state that a POST hands over to the GET that follows its redirect.

A browser cannot go back to a POST's own response, or reload it, without posting again. A rejected form and a revealed
secret are therefore shown by a GET, which learns of them from a cookie that it deletes. The cookie holds no secret.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from starlette.responses import RedirectResponse, Response

from redrive.access.browser import pack_cookie, set_cookie, unpack_cookie
from redrive.portal.context import FormError, PageContext

_COOKIE: Final = "portal_handover"
_LASTS_S: Final = 60
_MAX_COOKIE_CHARS: Final = 3_800
"""Browsers drop a cookie of more than 4,096 bytes."""


class PostedForm(NamedTuple):
    """A posted form without its secrets, and the reason for its rejection. Without a reason, it asks for the secret."""

    form: Mapping[str, str]
    error: FormError | None = None


def hand_over(page: PageContext, handover: PostedForm, origin: str | None) -> Response | None:
    """Redirect to a GET of the posted URL. Return None if the form is too large for a cookie."""
    value = pack_cookie([_recipient(page), handover.form, handover.error])
    if len(value) > _MAX_COOKIE_CHARS:
        return None
    response = RedirectResponse(page.current_url(page.account), 303)
    set_cookie(page.request, response, _COOKIE, value, _LASTS_S, origin)
    return response


def read_handover(page: PageContext) -> PostedForm | None:
    """Return the state that was handed over to this URL and account, if any."""
    match unpack_cookie(page.request, _COOKIE):
        case [recipient, dict(form), None | [_, str(), int(), _] as error] if recipient == _recipient(page):
            return PostedForm(form, None if error is None else FormError(*error))
    return None


def delete_handover(page: PageContext, response: Response, origin: str | None) -> None:
    """Delete the cookie, so that a reload or the back button shows the plain page."""
    set_cookie(page.request, response, _COOKIE, "", 0, origin)


def _recipient(page: PageContext) -> str:
    return f"{page.account} {page.request.scope['path']}"
