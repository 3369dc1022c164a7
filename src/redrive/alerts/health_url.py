"""The unauthenticated health URL of the console and API. Its responses contain no names or counts."""

import asyncio
import logging
import threading
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from time import monotonic
from typing import Final, Literal

from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from redrive.domain.handlers import ALERT
from redrive.domain.units import MINUTE
from redrive.errors import RedriveError
from redrive.health.blockers.records import BlockerCode
from redrive.health.blockers.survey import survey_health
from redrive.ledger.base import Ledger
from redrive.ledger.statements import ledger_now
from redrive.ledger.tables.workers import live_workers
from redrive.ledger.tx import Tx
from redrive.process.threads import start_thread

HealthStatus = Literal["ok", "no_worker_needed", "no_worker", "work_stopped", "ledger_unavailable"]

CACHE_S: Final = 5.0
TIMEOUT_S: Final = 10.0
_REST_FACTOR: Final = 9
"""A slow survey's result is cached for this multiple of its duration."""
_GRACE_US: Final = MINUTE
"""The time that a deploy or an autoscaler gets to start a worker."""
_STOPPED_CODES: Final = frozenset(
    {
        BlockerCode.HANGING,
        BlockerCode.UNSERVED,
        BlockerCode.UNREACHABLE,
        BlockerCode.NOT_STARTING,
        BlockerCode.SCHEDULE_STUCK,
        BlockerCode.CONCURRENCY,
    }
)
_log = logging.getLogger("redrive.alerts")


class HealthUrl:
    """Serves ``/healthz``. All requests share one survey at a time, from any thread or event loop."""

    def __init__(self, open_ledger: Callable[[], Ledger]) -> None:
        self._open_ledger = open_ledger
        self._lock = threading.Lock()
        self._result: Future[HealthStatus] | None = None
        self._started_at = self._expires_at = 0.0

    async def respond(self, request: Request) -> Response:
        """Respond with 200 or 503. With ``?require_worker``, an idle ledger needs a worker too."""
        status = await self._status()
        if status == "no_worker_needed":
            status = "no_worker" if "require_worker" in request.query_params else "ok"
        return JSONResponse({"status": status}, 200 if status == "ok" else 503, {"cache-control": "no-store"})

    async def _status(self) -> HealthStatus:
        with self._lock:
            result = self._result
            if result is None or (result.done() and monotonic() >= self._expires_at):
                result, self._started_at = Future(), monotonic()
                start_thread(partial(self._survey, result), "redrive-health")
                self._result = result
            remaining_s = self._started_at + TIMEOUT_S - monotonic()
        if not result.done() and remaining_s > 0:
            await asyncio.wait([asyncio.wrap_future(result)], timeout=remaining_s)
        return result.result() if result.done() else "ledger_unavailable"

    def _survey(self, result: Future[HealthStatus]) -> None:
        status: HealthStatus = "ledger_unavailable"
        cache_s = CACHE_S
        try:
            ledger = self._open_ledger()
            status = ledger.read_sync(lambda tx: _read_status(tx, ledger_now(tx, ledger.estimate())))
            cache_s = max(CACHE_S, _REST_FACTOR * min(monotonic() - self._started_at, TIMEOUT_S))
        except Exception as exc:
            _log.warning("the health check failed: %s", exc, exc_info=not isinstance(exc, RedriveError))
        self._expires_at = monotonic() + cache_s
        result.set_result(status)


def _read_status(tx: Tx, now: int) -> HealthStatus:
    codes = {
        blocker.code
        for blocker in survey_health(tx, now, incidents_only=True, ignored_handlers=(ALERT,)).blockers
        if blocker.tenant is None
        and blocker.scope in ("all", "handler", "pool", "schedule")
        and (blocker.waiting.count or blocker.code in (BlockerCode.NO_WORKER, BlockerCode.SCHEDULE_STUCK))
        and blocker.since_at <= now - _GRACE_US
    }
    if BlockerCode.NO_WORKER in codes:
        return "no_worker"
    if codes & _STOPPED_CODES:
        return "work_stopped"
    return "ok" if live_workers(tx, now) else "no_worker_needed"
