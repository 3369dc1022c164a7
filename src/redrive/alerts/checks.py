"""Checks of the alert receiver: a test notice, and the notices that it has refused."""

import json
import uuid
from contextlib import closing
from typing import Final

from redrive.alerts.details import console_url
from redrive.alerts.notices import AlertNotice, opened_notice
from redrive.alerts.sending import NoticeResponse, NoticeTransport, describe_outcome
from redrive.config.alert_target import AlertWebhook
from redrive.domain.delivery import Disposition
from redrive.domain.handlers import ALERT, ALERT_TENANT
from redrive.domain.text import plural
from redrive.health.blockers.records import BlockerCode, BlockerSeverity, WorkBlocker
from redrive.ledger.base import Ledger
from redrive.ledger.checks import CheckResult, warning
from redrive.ledger.lifecycle.alert_leases import unstored_lease
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.ledger.records import NONE
from redrive.ledger.tables.location import check_location
from redrive.operations.deliveries.service import Operations
from redrive.worker.jobs import JobHandler

_TEST_CODE: Final = "test"
_TEST_ADVICE: Final = "fix the receiver or the alerts setting, and test it with: redrive check --test-alert"


async def send_test_notice(ledger: Ledger, target: JobHandler | AlertWebhook, public_url: str | None) -> NoticeResponse:
    """Send one notice from this process, as a worker would. Nothing is stored or retried."""
    await ledger.read(lambda tx: check_location(tx, ledger.where))
    now, notice_id = ledger.estimate(), uuid.uuid4()
    notice = _test_notice(f"test_{notice_id.hex}", ledger.environment, now)
    notice["url"], notice["message"] = console_url(notice, public_url), None
    with closing(NoticeTransport(target)) as transport:
        return await transport.send(unstored_lease(now, notice_id.bytes, json.dumps(notice).encode()))


def _test_notice(alert_id: str, environment: str, now: int) -> AlertNotice:
    """Build a notice with every field of a real one, and a code that no incident has."""
    example = WorkBlocker(
        id="blk_test",
        code=BlockerCode.FAILING,
        severity=BlockerSeverity.INCIDENT,
        scope="all",
        name="",
        tenant=None,
        since_at=now,
        waiting=NONE,
        summary="this is a test of redrive's alerts",
        remedy="no action is needed",
    )
    notice = opened_notice(alert_id, [example], environment, now)
    notice["code"] = notice["blockers"][0]["code"] = _TEST_CODE
    return notice


def check_refused_notices(operations: Operations) -> CheckResult | None:
    """Report the notices that failed and are still unsent, if there are any.

    The result is only a warning, because a failed check could block the deploy that corrects the setting.
    """
    unfinished = (Disposition.WAITING, Disposition.LEASED)
    unsent = operations.search(DeliveryFilter(tenant=ALERT_TENANT, handler=ALERT, dispositions=unfinished)).items
    if retrying := [view for view in unsent if view.last_category]:
        cause = describe_outcome(str(retrying[0].last_category), retrying[0].last_status)
        return warning("alerts", f"{plural(len(retrying), 'notice')} could not be sent yet: {cause}", _TEST_ADVICE)
    if dead := operations.dead_letters(DeadLetterFilter(tenant=ALERT_TENANT, handler=ALERT)).items:
        advice = f"{_TEST_ADVICE}; then clear this warning: redrive cancel --dead --handler {ALERT} --reason seen"
        return warning("alerts", f"{plural(len(dead), 'notice')} never arrived: {dead[0].category}", advice)
    return None
