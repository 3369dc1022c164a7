"""The health model's blockers of one endpoint, in words for its customer."""

from dataclasses import dataclass
from typing import Final

from redrive.domain.limits import Gate, GateKind
from redrive.endpoints.missed_events import count_missed
from redrive.endpoints.store import StoredEndpoint, url_changed_at
from redrive.health.blockers.records import BlockerCode
from redrive.health.blockers.survey import survey_health
from redrive.ledger.records import Count, Record
from redrive.ledger.tx import Tx

_MAX_BLOCKERS: Final = 10
_MESSAGES: Final = {
    BlockerCode.SEQUENCE_STOPPED: "An event has failed, and later events must follow it. Resume to send them in order.",
    BlockerCode.DISABLED: "The endpoint is disabled. Events are sent when you resume it.",
    BlockerCode.BREAKER_OPEN: "Many requests have failed, so only occasional ones are sent until one succeeds.",
    BlockerCode.THROTTLED: "Your server is limiting the request rate. Sending continues at the time that it requested.",
    BlockerCode.FAILING: "Requests keep failing. Fix your server or its URL, then resume the endpoint.",
}
"""The causes that the customer can act on. The others are the application's own business."""
_MISSED: Final = "Your data may be out of date. Resume to send the missed events now."
_HELD: Final = "Our staff have put failed events on hold, and only they can release them. Contact support."
_DELAYED: Final = "There is a delay on our side. You do not need to do anything."


@dataclass(frozen=True, slots=True, kw_only=True)
class EndpointBlocker(Record):
    """A reason that an endpoint's events are not being delivered."""

    code: str
    """``sequence_stopped``, ``disabled``, ``breaker_open``, ``throttled``, ``failing``, ``missed``, ``held`` or
    ``delayed``."""
    message: str
    """The cause and its remedy, as sentences for the customer."""
    waiting: Count
    """Number of the endpoint's events that are affected."""
    delivery_id: str | None
    """The failed delivery that stops a sequence."""


def find_blockers(tx: Tx, now: int, endpoint: StoredEndpoint) -> list[EndpointBlocker]:
    """Return an endpoint's blockers, most severe first. Causes within the application appear once, as ``delayed``."""
    tenant = endpoint.row.tenant
    report = survey_health(tx, now, tenant=tenant, within=Gate(GateKind.DESTINATION, endpoint.id), limit=_MAX_BLOCKERS)
    blockers: list[EndpointBlocker] = []
    for blocker in report.blockers:
        may_be_outdated = blocker.code is BlockerCode.FAILING and endpoint.first_failure_at is None
        if may_be_outdated and blocker.since_at <= url_changed_at(tx, endpoint.id):
            continue  # only the previous URL has failed
        awaits_replay = blocker.code is BlockerCode.SEQUENCE_STOPPED and blocker.delivery is None
        if blocker.code in _MESSAGES and blocker.tenant == tenant and not awaits_replay:
            code, message = blocker.code.value, _MESSAGES[blocker.code]
        elif blocker.waiting.count and all(listed.code != "delayed" for listed in blockers):
            code, message = "delayed", _DELAYED
        else:
            continue
        head = blocker.delivery if blocker.code is BlockerCode.SEQUENCE_STOPPED else None
        blockers.append(EndpointBlocker(code=code, message=message, waiting=blocker.waiting, delivery_id=head))
    missed = count_missed(tx, now, [endpoint])[endpoint.id]
    is_blocked = any(listed.code == BlockerCode.SEQUENCE_STOPPED for listed in blockers)
    is_working = endpoint.row.enabled and endpoint.first_failure_at is None and not is_blocked
    if is_working and (missed.failed or missed.retrying):  # otherwise, the cause already asks for a resume
        count = Count(missed.failed + missed.retrying, missed.more)
        blockers.append(EndpointBlocker(code="missed", message=_MISSED, waiting=count, delivery_id=None))
    if missed.held:
        count = Count(missed.held, missed.more)
        blockers.append(EndpointBlocker(code="held", message=_HELD, waiting=count, delivery_id=None))
    return blockers
