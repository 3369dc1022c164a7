"""Console security: sessions and CSRF protection."""

import contextlib
import hashlib
import time
from collections import Counter
from typing import Final

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import Response

from redrive.access.browser import set_cookie
from redrive.access.denials import DenialRecorder
from redrive.access.resolver import ResolveActor, is_same_origin, resolve_actor
from redrive.access.tokens import SESSION_TTL_US
from redrive.domain.actor import Actor, Role, role_of
from redrive.errors import Forbidden, LedgerError, TooMuchWaiting, Unauthenticated
from redrive.ledger import opening
lazy from redrive.app import Redrive

TOKEN_FIELD: Final = "token"  # noqa: S105 - a name
"""Name of the sign-in form's token field."""
_MAX_FAILURES_PER_MINUTE: Final = 10


class Access:
    """Authentication and CSRF checks. ``origin`` is the console's public URL if a proxy rewrites the Host header."""

    def __init__(self, app: Redrive, resolve_actor: ResolveActor | None, origin: str | None) -> None:
        self._app = app
        self._resolve_actor = resolve_actor
        self.origin = origin
        """The console's public URL, if a proxy rewrites the Host header."""
        self._failures: Counter[str] = Counter()
        """Failed sign-ins by client address during the minute numbered ``_minute``."""
        self._minute = 0
        self._denials = DenialRecorder(app, 1, together=True)
        """Writes denied requests to the audit log, at most one per minute for all users together."""

    @property
    def uses_host_auth(self) -> bool:
        """Whether the host application authenticates users."""
        return self._resolve_actor is not None

    @property
    def cookie(self) -> str:
        """The session cookie's name. It is unique per ledger, because browsers share cookies across ports."""
        name = f"{opening.redact_url(self._app.url)} {self._app.environment}"
        return f"redrive_session_{hashlib.sha256(name.encode()).hexdigest()[:8]}"

    async def actor(self, request: Request) -> Actor | None:
        """Return the authenticated user, or None."""
        if self._resolve_actor is not None:
            user = await resolve_actor(self._resolve_actor, request)
            return None if user is not None and not role_of(user).is_staff else user
        secret = request.cookies.get(self.cookie)
        if secret is None:
            return None
        try:
            return await run_in_threadpool(self.session_actor, secret)
        except Unauthenticated:
            return None

    def session_actor(self, session: str) -> Actor:
        """Return the user that owns a session. Raises :class:`Unauthenticated` for an invalid session."""
        return self._app.tokens.authenticate(session, source="console")

    async def check_page(self, request: Request, doing: str) -> None:
        """Reject a cross-site POST with :class:`Forbidden` and record it in the audit log."""
        if is_same_origin(request.headers, self.origin):
            return
        request_origin = request.headers.get("origin", "")
        reason = "request from another site" + (
            f" ({request_origin[:200]})" if request_origin and request_origin.isprintable() else ""
        )
        await self.audit_denial(await self.actor(request), doing, reason)
        raise Forbidden(
            "requests from another site are not allowed", param="origin", hint="submit the form in the console"
        )

    async def audit_denial(self, actor: Actor | None, doing: str, why: str) -> None:
        """Record a denied request in the audit log, at most once a minute so that outsiders cannot flood the log.

        ``actor`` is None if the request is unauthenticated.
        """
        with contextlib.suppress(LedgerError):
            await run_in_threadpool(self._denials.record, actor or Actor("nobody", Role.VIEWER, "console"), doing, why)

    def sign_in(self, request: Request, secret: str) -> str:
        """Exchange a token or sign-in link for a session secret.

        A valid secret is never rate limited, because all clients behind a proxy share one address.

        Raises:
            Unauthenticated: The secret is invalid.
            TooMuchWaiting: The secret is invalid, and this address has already failed ten times this minute.
        """
        try:
            return self._app.tokens._sign_in(secret)
        except Unauthenticated:
            minute, address = int(time.monotonic() // 60), request.client.host if request.client else ""
            if minute != self._minute:
                self._minute = minute
                self._failures.clear()
            if self._failures[address] >= _MAX_FAILURES_PER_MINUTE:
                raise TooMuchWaiting(
                    "too many failed sign-in attempts from this address: wait a minute", retry_after_s=60.0
                ) from None
            self._failures[address] += 1
            raise

    def set_cookie(self, request: Request, response: Response, name: str, value: str, lasts_s: int) -> None:
        """Set a cookie scoped to the console's path. An empty value deletes the cookie."""
        set_cookie(request, response, name, value, lasts_s, self.origin)

    def open_session(self, request: Request, response: Response, secret: str) -> None:
        """Set the session cookie for the session's maximum lifetime."""
        self.set_cookie(request, response, self.cookie, secret, SESSION_TTL_US // 1_000_000)
