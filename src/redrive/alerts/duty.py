"""The background duty that surveys the ledger's health and sends notices, in one worker at a time."""

import asyncio
import sys
from collections.abc import Callable
from typing import Final

from redrive.alerts import store
from redrive.alerts.details import NoticeSettings
from redrive.alerts.sending import NoticeSender
from redrive.config.alert_target import AlertWebhook
from redrive.domain.handlers import ALERT
from redrive.domain.units import SECOND
from redrive.health.blockers.records import HealthReport
from redrive.health.blockers.survey import survey_health
from redrive.ledger.base import Ledger
from redrive.ledger.maintenance.election import set_election_time, try_win_election
from redrive.ledger.statements import sql
from redrive.ledger.stats.duties import ALERT_REVIEW, ALERT_SURVEY, DutyKind
from redrive.ledger.tx import Tx
from redrive.worker.duties import IDLE, Duty
from redrive.worker.failures import FailureStreak
from redrive.worker.jobs import JobHandler
from redrive.worker.maintenance import DutyResult, in_thread

_ELECTION: Final = "alert survey 2"
_OVERDUE_AFTER_US: Final = 60 * SECOND
_POLL_S: Final = 2.5
_SURVEY_INTERVAL_S: Final = 5
_TAKEOVER_S: Final = 20
"""Seconds after which another worker replaces one whose survey has not finished."""
_REST_FACTOR: Final = 9
"""After a survey, no worker starts one for this multiple of its duration."""
_SHUTDOWN_GRACE_S: Final = 2.0


def survey_for_alerts(tx: Tx, now: int) -> HealthReport:
    """Survey all work except the notices themselves."""
    return survey_health(tx, now, limit=sys.maxsize, incidents_only=True, ignored_handlers=(ALERT,), for_alerts=True)


class AlertDuty(Duty):
    """Opens and resolves alerts, and sends their notices to ``target``."""

    def __init__(
        self, ledger: Ledger, target: JobHandler | AlertWebhook, random: Callable[[], float], settings: NoticeSettings
    ) -> None:
        super().__init__(DutyKind.ALERTS, _POLL_S)
        self._ledger = ledger
        self._sender = NoticeSender(ledger, target, random, settings)
        self._has_new_outcomes = False
        self._failures = FailureStreak("looking for incidents", random)
        """Counts surveys. The loop's own count would take a lost election for a recovery."""

    def on_outcomes(self) -> None:
        """Remember that the last survey is out of date."""
        self._has_new_outcomes = True

    async def _run(self, final: bool) -> DutyResult:
        if not await in_thread(lambda stop: self._win_election(final))():
            return IDLE
        try:
            await in_thread(lambda stop: self._survey())()
        except Exception as exc:
            self._failures.record_failure(exc)
        has_sent = await self._send()
        await in_thread(lambda stop: store.schedule_review(self._ledger))()
        return DutyResult(worked=has_sent)

    def _win_election(self, final: bool) -> bool:
        if try_win_election(self._ledger, _ELECTION, _TAKEOVER_S + (0 if final else _SURVEY_INTERVAL_S)):
            return True
        if final and self._has_new_outcomes:  # this may be the last worker
            self._has_new_outcomes = False
            set_election_time(self._ledger, ALERT_REVIEW, self._ledger.estimate() + _SURVEY_INTERVAL_S * SECOND)
        return False

    def _survey(self) -> None:
        self._has_new_outcomes = False
        try:
            self._record_survey()
        except Exception:
            set_election_time(self._ledger, store.FAILED_SURVEY, self._ledger.estimate())
            self._record_survey()  # now without the search for surges, which must not stop other notices
            raise

    def _record_survey(self) -> None:
        started_at = self._ledger.estimate()
        if store.record_survey(self._ledger, survey_for_alerts):
            self._failures.record_success()
        now = self._ledger.estimate()
        rest_us = _REST_FACTOR * min(now - started_at, _TAKEOVER_S * SECOND)  # the process may have been suspended
        times = [(ALERT_SURVEY, now + rest_us + _OVERDUE_AFTER_US), (_ELECTION, now + rest_us - _TAKEOVER_S * SECOND)]
        self._ledger.transact_sync(lambda tx, _: tx.many(sql("maintenance_set"), times), "maintenance")

    async def _send(self) -> bool:
        """Send the due notices. At shutdown, wait briefly for their outcomes, so that they are not sent again."""
        task = asyncio.create_task(self._sender.send_due())
        try:
            return await asyncio.shield(task)
        finally:
            await asyncio.wait([task], timeout=_SHUTDOWN_GRACE_S)
            task.cancel()
            await asyncio.wait([task])

    async def _close(self) -> None:
        self._sender.close()
