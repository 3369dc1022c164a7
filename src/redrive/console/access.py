"""Who may come in: sessions, the origin of what is posted, and the headers of every answer."""

from __future__ import annotations

import contextlib
import hashlib
import time
from collections import Counter
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final
from urllib.parse import parse_qsl

from starlette.concurrency import run_in_threadpool
from starlette.datastructures import MutableHeaders
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Message, Send

from redrive.auth.denials import Refusals
from redrive.auth.resolver import ResolveActor, from_own_page, resolved
from redrive.auth.tokens import SESSION
from redrive.domain.actor import Actor, Role
from redrive.errors import Forbidden, InvalidInput, LedgerError, PayloadTooLarge, TooMuchWaiting, Unauthenticated
from redrive.ledger import opening

if TYPE_CHECKING:
    from redrive.app import Redrive

MOST_POSTED: Final = 65_536
TOKEN: Final = "token"  # noqa: S105 - a name
"""The field of a form that somebody signs in with."""
_FIELDS: Final = 100
_WRONG_A_MINUTE: Final = 10
_HEADERS: Final = {
    "content-security-policy": "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; "
    "img-src 'self' data:; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    "x-content-type-options": "nosniff",
    "referrer-policy": "same-origin",
    "cache-control": "no-store",
}


def guarded(send: Send) -> Send:
    """Add the headers that every answer has, but where it has its own."""

    async def sending(message: Message) -> None:
        if message["type"] == "http.response.start":
            headers = MutableHeaders(scope=message)
            for name, value in _HEADERS.items():
                headers.setdefault(name, value)
        await send(message)

    return sending


class Access:
    """The door. ``origin`` is the console's public address, where a proxy in front of it changes the Host header."""

    def __init__(self, app: Redrive, resolve_actor: ResolveActor | None, origin: str | None) -> None:
        self._app = app
        self._resolve = resolve_actor
        self.origin = origin
        self._wrong: Counter[str] = Counter()
        self._minute = 0
        self._strangers = Refusals(app, 1, together=True)

    @property
    def guests(self) -> bool:
        """Whether the application around the console says who asks."""
        return self._resolve is not None

    @property
    def cookie(self) -> str:
        """The session's: browsers keep one jar for all ports of a host, and each ledger has sessions of its own."""
        name = f"{opening.where(self._app.url)} {self._app.environment}"
        return f"redrive_session_{hashlib.sha256(name.encode()).hexdigest()[:8]}"

    async def actor(self, request: Request) -> Actor | None:
        """Who asks; None: nobody who is known."""
        if self._resolve is not None:
            return await resolved(self._resolve, request)
        secret = request.cookies.get(self.cookie)
        if secret is None:
            return None
        try:
            return await run_in_threadpool(self.holder, secret)
        except Unauthenticated:
            return None

    def holder(self, session: str) -> Actor:
        """Whose a session is. Raises :class:`Unauthenticated`."""
        return self._app.tokens.actor(session, source="console")

    async def check_page(self, request: Request, doing: str) -> None:
        """Raises :class:`Forbidden` unless one of the console's own pages posts this.

        The audit has that.
        """
        if from_own_page(request.headers, self.origin):
            return
        sent = request.headers.get("origin", "")
        why = "another site sent this" + (f" ({sent[:200]})" if sent and sent.isprintable() else "")
        await self.put_on_record(await self.actor(request), doing, why)
        raise Forbidden("another site sent this", param="origin", hint="do it from the console's own page")

    async def put_on_record(self, actor: Actor | None, doing: str, why: str) -> None:
        """Tell the audit of a refusal that anybody can cause: one entry a minute at most. None: nobody who is known."""
        with contextlib.suppress(LedgerError):
            await run_in_threadpool(self._strangers.tell, actor or Actor("nobody", Role.VIEWER, "console"), doing, why)

    def sign_in(self, request: Request, secret: str) -> str:
        """A session for a token or a link. Raises :class:`Unauthenticated`, and after ten wrong ones in a minute from
        one address :class:`TooMuchWaiting`. A right one always opens: behind a proxy everybody has the same address.
        """
        try:
            return self._app.tokens.sign_in(secret)
        except Unauthenticated:
            minute, address = int(time.monotonic() // 60), request.client.host if request.client else ""
            if minute != self._minute:
                self._minute = minute
                self._wrong.clear()
            if self._wrong[address] >= _WRONG_A_MINUTE:
                raise TooMuchWaiting(
                    "too many wrong tokens came from here: wait a minute", retry_after_s=60.0
                ) from None
            self._wrong[address] += 1
            raise

    def remember(self, request: Request, response: Response, name: str, value: str, lasts_s: int) -> None:
        """Set a cookie that only this console gets; an empty value takes it away."""
        response.set_cookie(
            name,
            value,
            max_age=lasts_s if value else 0,
            path=str(request.scope.get("root_path", "")).rstrip("/") or "/",
            secure=request.url.scheme == "https",
            httponly=True,
            samesite="strict",
        )

    def open_session(self, request: Request, response: Response, secret: str) -> None:
        """Keep a session in the browser for as long as it can last."""
        self.remember(request, response, self.cookie, secret, SESSION // 1_000_000)


async def read_form(request: Request) -> Mapping[str, str]:
    """What a form posted. Raises :class:`InvalidInput` for what no form of the console posts."""
    if request.headers.get("content-type", "").partition(";")[0].strip().lower() != "application/x-www-form-urlencoded":
        raise InvalidInput("that is not a form of the console", param="form")
    body = b""
    async for chunk in request.stream():
        body += chunk
        if len(body) > MOST_POSTED:
            raise PayloadTooLarge("that is more than a form of the console holds", param="form")
    try:
        return dict(parse_qsl(body.decode("ascii"), keep_blank_values=True, errors="strict", max_num_fields=_FIELDS))
    except ValueError:
        raise InvalidInput("that is not a form of the console", param="form") from None
