"""The Prometheus ``/metrics`` endpoint, which requires access to all tenants."""

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response

from redrive.access.denials import DenialRecorder
from redrive.console.access import Access
from redrive.domain.actor import Actor, Role, require_permission
from redrive.errors import Forbidden, RedriveError, Unauthenticated
from redrive.health.exporter import ScrapeQueue
from redrive.health.metrics import CONTENT_TYPE
lazy from redrive.app import Redrive


class MetricsEndpoint:
    """Serves metrics to clients with a bearer token or a console session."""

    def __init__(self, app: Redrive, access: Access, refusals: DenialRecorder) -> None:
        self._app = app
        self._access = access
        self._denials = refusals
        self._scrapes = ScrapeQueue(app.metrics)

    async def answer(self, request: Request) -> Response:
        """Return the metrics or a plain-text error."""
        try:
            actor = await self._authenticate(request)
            return await run_in_threadpool(self._scrape, actor)
        except RedriveError as exc:
            headers = {"www-authenticate": "Bearer"} if isinstance(exc, Unauthenticated) else None
            return PlainTextResponse(f"{exc}\n", exc.http_status, headers)

    async def _authenticate(self, request: Request) -> Actor:
        scheme, _, secret = request.headers.get("authorization", "").partition(" ")
        if scheme.lower() == "bearer":
            return await run_in_threadpool(self._app.tokens.authenticate, secret.strip())
        actor = await self._access.actor(request)
        if actor is None:
            raise Unauthenticated(
                "metrics require the header Authorization: Bearer TOKEN",
                hint="create a token with: redrive token create --role viewer",
            )
        return actor

    def _scrape(self, actor: Actor) -> Response:
        try:
            require_permission(actor, Role.VIEWER, "read metrics", None)
        except Forbidden as exc:
            self._denials.record(actor, "read metrics", exc.message)
            raise
        status, text = self._scrapes.answer()
        return Response(text, status, media_type=CONTENT_TYPE)
