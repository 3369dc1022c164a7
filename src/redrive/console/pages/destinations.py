"""Destination pages: health and history, and forms to pause, resume, test and enable a destination."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from starlette.responses import Response

from redrive.console.charts import StepChart, bars, lines, steps
from redrive.console.formatting import clock, dated, minute, plural, said, sentence, tries_again
from redrive.console.pages.home import Headline, failure, link, reason, sign, waiting
from redrive.console.request_context import UserContext
from redrive.domain.gates import Gate, GateKind
from redrive.domain.policy import Policy
from redrive.domain.values import check_reason, duration_us
from redrive.errors import NotFound
from redrive.insight.overview import Overview
from redrive.insight.situation import DestinationSummary, HealthLevel
from redrive.insight.tuning.advice import Advice, advise
from redrive.insight.tuning.history import read_histories
from redrive.insight.tuning.recovery import RecoveryEstimate
from redrive.ledger.limits.gates import ANSWERS, OPERATOR, GateView
from redrive.ledger.records import TimelineEntry
from redrive.ledger.stats.attempt_history import HistoryFilter
from redrive.ledger.tables.destinations import REMOVED
from redrive.operations.history import History
from redrive.webhooks.privileged_settings import may_set_all
from redrive.webhooks.url import parse_url

_WINDOW_US: Final = 3 * 3_600_000_000
_SHOWN: Final = 500
_HISTORY_ROWS: Final = 12


class LastTestResult(NamedTuple):
    """The result of a destination's last test.

    ``shows`` is ``works``, ``fails``, ``untested``, or ``changed`` if the latest settings have not been tested.
    """

    shows: str
    said: str
    """The result as text, such as ``failed: status 401 after 2 ms``."""


class RecoveryPanel(NamedTuple):
    """The recovery curve of a destination's newest deliveries."""

    estimate: RecoveryEstimate
    advice: Advice
    chart: StepChart


def listed(visit: UserContext) -> Response:
    """List destinations, least healthy first."""
    found = [one for one in Overview(visit.app.ledger).destinations(tenant=visit.tenant) if one.destination]
    bad = sum(one.does >= HealthLevel.BREAKER for one in found)
    back = sum(0 < one.does < HealthLevel.BREAKER for one in found)
    parts = [f"{bad} of {plural(len(found), 'destination')} {'is' if bad == 1 else 'are'} failing"] if bad else []
    of = "" if parts else f" of {plural(len(found), 'destination')}"
    parts += [f"{back}{of} {'is' if back == 1 else 'are'} blocked"] if back else []
    return visit.page(
        "destinations.html",
        "destinations",
        "Destinations",
        found=found[:_SHOWN],
        total=len(found),
        title_text=", ".join(parts) if parts else "All destinations are healthy" if found else "No destinations yet",
        sign=sign,
        link=link,
        why=why,
    )


def why(one: DestinationSummary) -> str:
    """Return the reason that a destination is unhealthy, or an empty string."""
    return one.why or reason(one) if one.does else ""


def _id(visit: UserContext) -> str:
    return str(visit.request.path_params["id"])


def _standing(visit: UserContext) -> DestinationSummary:
    """Return the requested destination's health. Raises :class:`NotFound` if it is unknown or another tenant's."""
    one = _id(visit)
    if one not in visit.destinations and visit.actor.tenants is not None:
        raise NotFound(f"there is no destination {one}", param="id")
    if one in visit.destinations:
        visit.about(visit.destinations[one][0])
    (found,) = Overview(visit.app.ledger).destinations(tenant=visit.tenant, only=one)
    if found.tenant is None and not (
        found.total or found.waits or found.running or found.does or (found.answers and found.answers.looked)
    ):
        raise NotFound(f"there is no destination {one}", param="id")
    return found


def show(visit: UserContext) -> Response:
    """Render a destination's page."""
    standing = _standing(visit)
    if standing.tenant is not None and REMOVED in standing.name:
        return visit.go(f"/destinations/{standing.destination}/remove")
    since = standing.since_at if standing.does is HealthLevel.FAILS else None
    answers, slices = Overview(visit.app.ledger).history(standing.destination, _WINDOW_US, failing_since_at=since)
    registered = visit.app.destinations.get(standing.destination) if standing.tenant is not None else None
    done = History(visit.app.ledger).destination(standing.destination, actor=visit.actor)[::-1]
    gate = gate_at(visit, _gate(visit))
    tested = next((one for one in done if one.kind == "destination.tested"), None)
    showed = trial(done, standing.since_at or 0)
    mark = standing.since_at if standing.does else None
    happened = failure(standing) if standing.does >= HealthLevel.BREAKER else sign(standing).word
    return visit.page(
        "destination.html",
        "destinations",
        visit.called(standing.destination),
        told=visit.paused(standing.destination),
        state=f"{standing.does.label} {tested.at if tested else ''}",
        one=standing,
        link=link(standing),
        name=visit.called(standing.destination),
        headline=_headline(visit, standing, showed),
        trial=showed,
        sign=sign(standing),
        answers=answers,
        chart=bars(slices, visit.now, mark),
        happened="" if mark is None else f"{minute(mark, visit.now).removesuffix(' UTC')} {happened}",
        times=lines(slices),
        recovery=_recovery(visit, None if registered is None else registered.settings.policy),
        registered=registered,
        origin=parse_url(registered.settings.url).origin if registered is not None else None,
        whose=visit.whose(standing.destination),
        rotates=may_set_all(visit.actor),
        gate=gate,
        set_by=_set_by(visit, gate),
        rules=visit.app.worker_settings.breaker,
        done=[_history_row(visit, standing, one) for one in done[:_HISTORY_ROWS]],
        tested=tested,
        why=reason(standing),
    )


def _recovery(visit: UserContext, policy: Policy | None) -> RecoveryPanel | None:
    """Estimate recovery from one page of history, or return None if it has no retries.

    If several handlers call the destination, use the one with the most failures.
    """
    histories = read_histories(visit.app.ledger, HistoryFilter(_id(visit), tenant=visit.tenant), max_pages=1)
    estimate = RecoveryEstimate(histories[0], policy) if histories else None
    if estimate is None or estimate.last_attempt == 1:
        return None
    advice = advise(estimate)
    cap = None if advice.recommendation is None else advice.recommendation.max_attempts
    return RecoveryPanel(estimate, advice, steps(estimate.attempt_curve, cap))


def gate_at(visit: UserContext, gate: Gate) -> GateView | None:
    """Return the current limits and state of a limit scope."""
    return next((one for one in visit.app.limits.list() if one.gate == gate), None)


def _set_by(visit: UserContext, gate: GateView | None) -> str:
    """Describe where a destination's limits came from."""
    if gate is None or gate.origin is None:
        return ""
    if gate.origin != OPERATOR:
        return "adaptive, from 429 responses" if gate.origin == ANSWERS else "configuration"
    return f"{gate.limited_by}, {clock(gate.limited_at or visit.now, visit.now)}"


def trial(done: Iterable[TimelineEntry], since: int) -> LastTestResult:
    """Return the result of the last test after ``since``. ``done`` is the destination's history, newest first."""
    changed = False
    for one in done:
        if one.at <= since:
            break
        if one.kind == "destination.tested":
            shows = "changed" if changed else "works" if _succeeded(one) else "fails"
            return LastTestResult(shows, str(one.facts["change"]))
        changed |= one.kind == "destination.change"
    return LastTestResult("changed" if changed else "untested", "")


def _succeeded(tested: TimelineEntry) -> bool:
    return bool(tested.facts.get("ok"))


def _history_row(visit: UserContext, standing: DestinationSummary, one: TimelineEntry) -> tuple[int, str, str, str]:
    """Format a history entry as (time, icon, tone, text), omitting the destination's own name."""
    icon, tone = {"gate.paused": ("pause", ""), "gate.resumed": ("go", "")}.get(one.kind, ("", ""))
    if one.kind == "destination.tested":
        icon, tone = ("yes", "ok") if _succeeded(one) else ("dead", "bad")
    text = one.text
    if one.kind in ("opened", "closed", "reopened"):
        icon, text = "breaker", f"circuit breaker {text}"
    for name in (f" of destination {standing.name}", f" destination {standing.name}"):
        text = text.replace(name, "", 1)
    return one.at, icon, tone, sentence(dated(text, visit.now))


def _headline(visit: UserContext, one: DestinationSummary, showed: LastTestResult) -> Headline:
    now = visit.now
    since = "" if one.since_at is None else f" since {minute(one.since_at, now)}"
    wait = f"{waiting(one)}." if one.waits else "No deliveries are waiting."
    if one.more and not one.waits:
        wait = "Waiting deliveries were not counted."
    if one.does is HealthLevel.PAUSED:
        if showed.shows == "works":
            until = "ready to resume: the test succeeded"
        elif one.until_at is None:
            until = "until resumed"
        else:
            until = f"until {minute(one.until_at, now)}"
        return Headline("pause", "warn", f"Paused{since}, {until}", f"Paused by {one.why}. {wait}")
    if one.does is HealthLevel.DISABLED:
        tried = "" if one.until_at is None else f" {tries_again(one.until_at, now)}."
        return Headline("off", "warn", f"Disabled{since}: {one.why}", f"{wait}{tried}")
    if one.does is HealthLevel.BREAKER:
        tried = "" if one.until_at is None else f" {tries_again(one.until_at, now)}."
        return Headline(
            "breaker", "warn", f"Circuit breaker open{since}, because most attempts failed", f"{wait}{tried}"
        )
    if one.does is HealthLevel.FAILS and one.answers is not None:
        lead = f"The destination {said(one.answers.category, one.answers.status)}. {wait}"
        return Headline("dead", "bad", f"Every attempt{since} has failed", lead)
    if one.does is HealthLevel.BLOCKED:
        until = "" if one.until_at is None else f" until {minute(one.until_at, now)}"
        return Headline("wait", "warn", f"The receiver is rate limiting us{until}", wait)
    if one.tested_at is not None:
        title = f"Recovered: the test at {clock(one.tested_at, now)} succeeded"
        return Headline("ok", "off", title, f"{wait} Dead letters are sent only if you replay them.")
    seen = one.answers
    if seen is None or seen.succeeded_at is None:
        return Headline("todo", "", "No recent successful deliveries", wait)
    return Headline("ok", "off", f"Healthy: last success at {clock(seen.succeeded_at, now)}", wait)


# --- actions -----------------------------------------------------------------------------------------


def _gate(visit: UserContext) -> Gate:
    return Gate(GateKind.DESTINATION, _id(visit))


def _back(visit: UserContext) -> Response:
    return visit.go(f"/destinations/{_id(visit)}")


def pause(visit: UserContext) -> Response:
    """Pause the destination. Its deliveries do not expire while paused."""
    _standing(visit)
    lasts = visit.form.get("until", "")
    visit.app.operations.pausing.pause(
        _gate(visit),
        reason=visit.form.get("reason", ""),
        actor=visit.actor,
        for_us=duration_us(lasts, "until") if lasts else None,
        stop_age=True,
    )
    return _back(visit)


def resume(visit: UserContext) -> Response:
    """Resume the destination."""
    _standing(visit)
    visit.app.operations.pausing.resume(_gate(visit), reason=visit.form.get("reason", ""), actor=visit.actor)
    return _back(visit)


def test(visit: UserContext) -> Response:
    """Send a signed test event to the destination."""
    _standing(visit)
    visit.app.destinations.test(_id(visit), actor=visit.actor, reason=visit.form.get("reason") or None)
    return _back(visit)


def enable(visit: UserContext) -> Response:
    """Enable the destination and release the deliveries held for it."""
    _standing(visit)
    reason_ = visit.form.get("reason", "")
    check_reason(reason_)
    visit.app.destinations.enable(_id(visit), actor=visit.actor, reason=reason_)
    return _back(visit)
