"""The overview page: the main problem, the next step, and dead letters by destination and reason."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from http import HTTPStatus
from typing import Final, NamedTuple

from starlette.responses import Response

from redrive.console.charts import bars
from redrive.console.filters import NOWHERE, WINDOWS
from redrive.console.formatting import (
    DOES,
    REFUSALS,
    REFUSES,
    Badge,
    ago,
    dated,
    lasting,
    minute,
    plural,
    quoted,
    said,
    sentence,
    tries_again,
)
from redrive.console.request_context import UserContext
from redrive.domain.gates import Gate, GateKind
from redrive.domain.outcome import Category
from redrive.domain.values import duration_us
from redrive.insight.destination_health import ResponseSummary
from redrive.insight.overview import Overview
from redrive.insight.situation import DestinationSummary, HealthLevel, OverallStatus, SystemSummary
from redrive.insight.stuck import LONG_US, StuckDelivery
from redrive.ledger.limits.pauses import gate_of
from redrive.ledger.queries.filters import DeadLetterFilter
from redrive.ledger.records import DeadLetterView, PauseView

_GROUPS: Final = {
    "Never sent": ("dns", "connect", "tls", "proxy", "timeout_unsent", "forbidden_address"),
    "Error response": ("credential_refused", "http_4xx", "gone", "http_429", "http_5xx", "http_3xx"),
    "No clear response": ("timeout_sent", "connection_lost", "bad_response", "http_gateway", "worker_lost"),
}
"""Failure categories grouped by the risk of replaying them. The rest go under ``_OTHER_GROUP``."""
_OTHER_GROUP: Final = "Handler and other errors"
_CHECK_HINTS: Final[Mapping[str, str]] = {
    Category.CREDENTIAL_REFUSED: "’s credentials and signing secret",
    Category.DNS: "’s hostname",
    Category.TLS: "’s certificate",
    Category.GONE: "’s URL",
    Category.HTTP_3XX: "’s URL",
}
"""Endings for "check the receiver", by failure category."""
_BLOCKED_TEXT: Final[Mapping[HealthLevel, str]] = {
    HealthLevel.BLOCKED: "has been rate limiting us",
    HealthLevel.PAUSED: "has been paused",
    HealthLevel.DISABLED: "has been disabled",
}
_CLOSED: Final = frozenset({"paused", "disabled", "blocked", "breaker_open", "breaker_half_open"})
"""Reasons that block deliveries regardless of load."""
_UNCLEAR: Final = frozenset(_GROUPS["No clear response"])


class Headline(NamedTuple):
    """A page's status summary: icon, colour class, title and explanation."""

    icon: str
    tone: str
    title: str
    lead: str


def show(visit: UserContext) -> Response:
    """Render the overview page."""
    since = visit.given("since") or "3h"
    overview = Overview(visit.app.ledger)
    found = overview.situation(duration_us(since, "since"), tenant=visit.tenant)
    worst, drawn, told = found.worst, None, set()
    answers = worst.answers if worst is not None else None
    if found.cause is OverallStatus.FAILING and worst is not None and answers is not None:
        answers, slices = overview.history(
            worst.destination, duration_us(since, "since"), failing_since_at=worst.since_at
        )
        drawn = bars(slices, found.now_at, worst.since_at)
    if found.cause is OverallStatus.PAUSED and found.pause is not None:
        told.add(str(found.pause.number))
    if found.cause is OverallStatus.KEPT_BACK and worst is not None:
        told |= visit.paused(worst.destination)
    paused = _blocking_pause(found)
    if found.cause is OverallStatus.WAITS and paused is not None:
        told.add(str(paused.number))
    return visit.page(
        "home.html",
        "home",
        "Overview",
        told=told,
        state=f"{found.cause} {found.stuck is not None}",
        found=found,
        headline=headline(visit, found),
        worst=worst,
        answers=answers,
        chart=drawn,
        groups=columns(found.standings),
        since=since,
        windows=WINDOWS,
        sign=sign,
        link=link,
        failure=failure(worst) if worst is not None else "",
        why=reason(worst) if worst is not None else "",
        matter=matter(worst) if worst is not None else "",
        last=_last(visit, found),
        others=[one for one in found.standings[1:] if one.does >= HealthLevel.BREAKER],
        paused=paused,
        over="" if paused is None else over(visit, paused),
        whose=[] if worst is None else visit.whose(worst.destination),
        tenants=sorted(visit.actor.tenants or ()),
        tenant=visit.tenant,
    )


def _blocking_pause(found: SystemSummary) -> PauseView | None:
    """Return the pause that explains why due deliveries are not running, or None if no pause does.

    If no delivery is stuck, return the first active pause.
    """
    if found.stuck is None:
        return next(iter(found.pauses), None)
    why = found.stuck.reason
    return next((one for one in found.pauses if why.code == "paused" and why.over == str(gate_of(one))), None)


def over(visit: UserContext, pause: PauseView) -> str:
    """Return the CLI options that identify a pause's scope."""
    tenant, name = visit.destinations.get(pause.name, (None, pause.name))
    return f"--{pause.kind} {quoted(name)}" + (f" --tenant {quoted(tenant)}" if tenant else "")


def _last(visit: UserContext, found: SystemSummary) -> DeadLetterView | None:
    """Return the newest dead letter without a destination, if such jobs are the overview page's main problem.

    The overview links to this dead letter because there is no destination page to link to.
    """
    if found.cause is not OverallStatus.FAILING or found.worst is None or found.worst.destination:
        return None
    chosen = DeadLetterFilter(tenant=visit.tenant, destination="")
    return next(iter(visit.app.operations.dead_letters(chosen, limit=1).items), None)


def link(standing: DestinationSummary) -> str:
    """Return a destination's query parameter value."""
    return standing.destination or NOWHERE


def sign(standing: DestinationSummary) -> Badge:
    """Return a destination's status badge."""
    if standing.does is HealthLevel.FAILS and standing.answers is not None and standing.answers.category in REFUSALS:
        return REFUSES
    return DOES[standing.does]


def columns(standings: Sequence[DestinationSummary]) -> list[tuple[str, list[str]]]:
    """Group the failure categories present into table columns."""
    there = {category for one in standings for category in one.dead}
    grouped = {category for members in _GROUPS.values() for category in members}
    found = [(name, [one for one in members if one in there]) for name, members in _GROUPS.items()]
    found.append((_OTHER_GROUP, sorted(there - grouped)))
    return [(name, members) for name, members in found if members]


def matter(standing: DestinationSummary) -> str:
    """Suggest which part of the receiver to check, based on its responses."""
    seen = standing.answers
    if seen is None or seen.category is None:
        return ""
    return "’s URL" if seen.status == HTTPStatus.NOT_FOUND else _CHECK_HINTS.get(seen.category, "")


def failure(standing: DestinationSummary) -> str:
    """Describe a destination's latest failure: ``returned 401``."""
    seen = standing.answers
    return "" if seen is None or seen.category is None else said(seen.category, seen.status)


def reason(standing: DestinationSummary) -> str:
    """Suggest a reason for pausing a destination: ``returned 401 since 01:52 UTC``."""
    seen = standing.answers
    if seen is None or standing.since_at is None or seen.category is None:
        return ""
    at = seen.last_failure_at or standing.since_at
    return f"{said(seen.category, seen.status)} since {minute(standing.since_at, at)}"


def headline(visit: UserContext, found: SystemSummary) -> Headline:
    """Summarize the overall status."""
    worst, now, due = found.worst, found.now_at, found.due
    many = plural(due.count, "delivery") if not due.more else f"{due} deliveries"
    oldest = "" if found.oldest_due_us is None else f", the oldest for {lasting(found.oldest_due_us)}"
    if found.cause is OverallStatus.EMPTY:
        ready = f"The ledger is ready, with {plural(found.workers, 'worker')} running."
        return Headline("todo", "", "No deliveries yet", ready)
    if found.cause is OverallStatus.NO_WORKER and not due.count:
        told = "The replay will continue when you start a worker."
        return Headline("dead", "bad", "No worker is running, and a replay is waiting", told)
    if found.cause is OverallStatus.NO_WORKER:
        return Headline(
            "dead", "bad", f"No worker is running, and {many} {_are(due.count)} due", f"{many} waiting{oldest}."
        )
    if found.cause is OverallStatus.PAUSED and found.pause is not None:
        pause = found.pause
        ends = "resumed" if pause.until_at is None else f"{minute(pause.until_at, now)}"
        lead = f"Paused by {pause.actor} until {ends}: {pause.reason}. {many} waiting{oldest}."
        return Headline("pause", "warn", f"Everything has been paused since {minute(pause.paused_at, now)}", lead)
    if found.cause is OverallStatus.UNSERVED:
        names = ", ".join(found.unserved[:5])
        return Headline(
            "warn",
            "warn",
            f"No running worker executes {names}",
            "Deliveries will wait until a worker with their handler starts.",
        )
    if found.cause is OverallStatus.FAILING and worst is not None:
        return _failing(visit, worst, now)
    if found.cause is OverallStatus.KEPT_BACK and worst is not None:
        return _blocked(visit, worst, found)
    if found.cause is OverallStatus.WAITS:
        return _waits(visit, found, many)
    if found.cause is OverallStatus.DYING:
        died = f"Running, with {plural(found.dead, 'dead letter')} in the last {lasting(now - found.since_at)}"
        return Headline(
            "ok", "off", died, "Due deliveries are being processed. Dead letters are sent only if you replay them."
        )
    lead = "Nothing is due." if not due.count else f"{sentence(many)} {_are(due.count)} due{oldest}."
    if found.accepted_at is not None and found.delivered_at is not None:
        accepted, delivered = ago(found.accepted_at, now), ago(found.delivered_at, now)
        lead = f"Last delivery accepted {accepted}; last success {delivered}. {lead}"
    return Headline("ok", "off", "Everything is running normally", lead)


def _are(count: int, one: str = "is", many: str = "are") -> str:
    return one if count == 1 else many


def waiting(one: DestinationSummary) -> str:
    """Format a backlog as ``1 delivery is waiting`` or ``640 deliveries or more are waiting``."""
    if one.more:
        return f"{plural(one.waits, 'delivery')} or more are waiting"
    return f"{plural(one.waits, 'delivery')} {_are(one.waits)} waiting"


def _waits(visit: UserContext, found: SystemSummary, many: str) -> Headline:
    """Build the overview page's headline about overdue deliveries or, if there are none, about active pauses."""
    now = found.now_at
    if found.stuck is not None:
        title = f"{many} {_are(found.due.count)} due, the oldest for {lasting(now - found.stuck.since_at)}"
        return Headline("wait", "warn", title, f"{sentence(dated(_why(visit, found.stuck), now))}.")
    first, more = found.pauses[0], len(found.pauses) - 1
    title = f"{_paused(visit, first)} has been paused since {minute(first.paused_at, now)}"
    title += f" ({plural(more, 'other pause')} active)" if more else ""
    ends = "resumed" if first.until_at is None else minute(first.until_at, now)
    return Headline(
        "pause", "warn", title, f"Paused by {first.actor} until {ends}: {first.reason}. No delivery has waited long."
    )


def _paused(visit: UserContext, pause: PauseView) -> str:
    """Return the display name of a pause's scope."""
    return (
        visit.called(pause.name) if pause.kind == GateKind.DESTINATION.label else f"{sentence(pause.kind)} {pause.name}"
    )


def _why(visit: UserContext, stuck: StuckDelivery) -> str:
    """Explain a stuck delivery, hiding details of shared resources from tenant-restricted users."""
    reason, tenants = stuck.reason, visit.actor.tenants
    if tenants is None or reason.code == "no_worker":
        return reason.text
    own = {str(Gate(GateKind.ALL)), *(str(Gate(GateKind.TENANT, one)) for one in tenants)}
    own |= {str(Gate(GateKind.DESTINATION, one)) for one in visit.destinations}
    return reason.text if reason.code in _CLOSED and reason.over in own else "the oldest delivery is still queued"


def _others_unaffected(visit: UserContext, found: SystemSummary) -> bool:
    """Return whether the least healthy destination is the only one blocked."""
    if len(found.pauses) > 1 or any(one.does and one.waits for one in found.standings[1:]):
        return False
    if visit.tenant is not None and found.stuck is not None:
        return found.stuck.reason.code in _CLOSED
    return (found.oldest_due_us or 0) < LONG_US


def _blocked(visit: UserContext, worst: DestinationSummary, found: SystemSummary) -> Headline:
    now = found.now_at
    since = "" if worst.since_at is None else f" since {minute(worst.since_at, now)}"
    stands = f"{visit.called(worst.destination)} {_BLOCKED_TEXT[worst.does]}{since}"
    dead = plural(worst.total, "dead letter")
    title = f"{waiting(worst)}: {stands}" if worst.waits else f"{stands} and has {dead}"
    until = "" if worst.until_at is None else f", until {minute(worst.until_at, now)}"
    by = "Paused by " if worst.does is HealthLevel.PAUSED else ""
    why = f"{by}{worst.why}{until}. " if worst.why else ""
    rest = "Other destinations are not affected." if _others_unaffected(visit, found) else ""
    return Headline(DOES[worst.does].icon, "warn", title, f"{why}{rest}".strip())


def _failing(visit: UserContext, worst: DestinationSummary, now: int) -> Headline:
    name = visit.called(worst.destination)
    since = "" if worst.since_at is None else f" since {minute(worst.since_at, now)}"
    seen = worst.answers
    if worst.does is HealthLevel.BREAKER:
        title = sentence(f"the circuit breaker for {name} has been open{since}")
    else:
        refuses = seen is not None and seen.category in REFUSALS
        title = sentence(f"every request to {name} has {'been rejected' if refuses else 'failed'}{since}")
        if not worst.destination:
            title = sentence(f"every job has failed{since}")
    return Headline("dead", "bad", title, _consequence(seen, worst, now))


def _consequence(seen: ResponseSummary | None, worst: DestinationSummary, now: int) -> str:
    """Explain how a destination's failures affect its waiting deliveries."""
    tried = "Deliveries are retried until they run out of attempts or expire, and then become dead letters."
    if worst.does is HealthLevel.BREAKER and worst.until_at is not None:
        others = "; the others wait without using attempts" if worst.waits else ""
        tried = f"{tries_again(worst.until_at, now)}{others}."
    if seen is None or seen.category is None:
        return tried
    what = f"The {'destination' if worst.destination else 'handler'} {said(seen.category, seen.status)}"
    if seen.category == Category.CREDENTIAL_REFUSED:
        return f"{what}: it rejects our credentials. {tried}"
    if seen.category in REFUSALS:
        return f"{what}. This is a permanent failure, so new deliveries are dead-lettered on their first attempt."
    if seen.category in _UNCLEAR:
        return f"{what}, so these attempts may have taken effect. {tried}"
    return f"{what}. {tried}"
