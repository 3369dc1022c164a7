"""The delivery page: current status, replay safety and timeline."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, Final, NamedTuple

from starlette.responses import JSONResponse, Response

from redrive.console.formatting import ago, clock, dated, lasting, plural, said, sentence
from redrive.console.pages.home import Headline
from redrive.console.request_context import Visit
from redrive.domain.effect import Verdict
from redrive.domain.policy import OnUnknown, Policy
from redrive.domain.recovery import Facts, LeftOut, left_out
from redrive.domain.values import check_reason
from redrive.insight.reasons import Reason
from redrive.insight.why import Because, Insight
from redrive.ledger.queries.ambiguity import effect_of
from redrive.ledger.records import AttemptView, DeliveryView, TimelineEntry
from redrive.recovery.preview import Selection

_MIN_GAP_US: Final = 60_000_000
"""Minimum time spent as a dead letter that the timeline shows as a gap."""
_WAITS: Final = {
    "paused": ("pause", "a pause is active"),
    "blocked": ("wait", "the receiver is rate limiting us"),
    "breaker_open": ("breaker", "the circuit breaker is open"),
    "breaker_half_open": ("breaker", "the circuit breaker is testing the destination"),
    "rate": ("wait", "a rate limit has been reached"),
    "concurrency": ("wait", "a concurrency limit has been reached"),
    "no_worker": ("warn", "no running worker has its handler"),
    "expired": ("warn", "it has expired and a worker has yet to dead-letter it"),
    "held": ("pause", "an operator put it on hold"),
    "disabled": ("off", "its destination is disabled"),
    "in_line": ("wait", "it is queued for a worker"),
    "solo": ("wait", "it needs an isolated process"),
    "put_off": ("wait", "it was deferred without using an attempt"),
    "turn": ("wait", "it is queued"),
}
_OF_OTHERS: Final = ("in_line", "solo", "rate", "concurrency", "overload")
"""Reasons that reveal other tenants' activity."""
_SHARED: Final = ("blocked", "breaker_open", "breaker_half_open")
"""Reasons whose text describes responses and attempt counts, possibly of other tenants."""


class Item(NamedTuple):
    """A timeline row. ``kind`` is ``gen``, ``open``, ``gap``, ``ahead`` or empty."""

    kind: str
    when: str
    at: int | None
    icon: str
    tone: str
    lead: str
    bold: str = ""
    code: str = ""
    rest: str = ""
    small: str = ""


def show(visit: Visit) -> Response:
    """Render a delivery's page."""
    operations, number = visit.app.operations, visit.request.path_params["id"]
    view = operations.show(number, actor=visit.actor)
    visit.about(view.tenant)
    attempts, entries = operations.attempts(view.id), operations.timeline(view.id, actor=visit.actor)
    policy = operations.policy(view.id)
    because = Insight(visit.app.ledger).why(view.id)
    repeats = visit.repeats(view.destination, view.first_queued_at)
    return visit.page(
        "delivery.html",
        "deliveries",
        f"{view.event_type or view.handler} to {visit.called(view.destination)}",
        state=f"{view.disposition} {view.generation} {view.attempt} {view.hold} {view.cancel_requested}",
        view=view,
        headline=headline(visit, view, attempts, because),
        closed=next((one.facts["state"] for one in reversed(entries) if one.kind == "dead_letter"), "") == "discarded",
        may=may(view, policy, repeats),
        policy=policy,
        size=operations.payload_size(view.id),
        attempts=attempts,
        unsure=set(effect_of(attempts, entries).open),
        repeats=repeats,
        items=list(items(view, entries, visit.now)),
    )


def download(visit: Visit) -> Response:
    """Return the delivery and its timeline as JSON, in the API's format."""
    view = visit.app.operations.show(visit.request.path_params["id"], actor=visit.actor)
    entries = [one.as_dict() for one in visit.app.operations.timeline(view.id, actor=visit.actor)]
    return JSONResponse({**view.as_dict(), "timeline": entries})


def may(view: DeliveryView, policy: Policy, repeats: int) -> str:
    """Return whether a replay is safe from duplicate effects: ``yes``, ``no`` or ``ask`` (check with the receiver).

    A policy that retries unknown outcomes does not prove that the receiver deduplicates. Only reported duplicates do.
    """
    kept = left_out(Facts(view.effect, 0), policy)
    if kept is LeftOut.APPLIED:
        return "no"
    doubted = view.effect == Verdict.IN_DOUBT and policy.on_unknown is not OnUnknown.CONFIRM and not repeats
    return "ask" if doubted or kept is LeftOut.IN_DOUBT else "yes"


def _form_target(visit: Visit) -> tuple[DeliveryView, str]:
    """Return the form's delivery and reason. Raises :class:`NotFound` if the user cannot see the delivery."""
    view = visit.app.operations.show(visit.request.path_params["id"], actor=visit.actor)
    visit.about(view.tenant)
    return view, visit.form.get("reason", "")


def hold(visit: Visit) -> Response:
    """Hold the delivery until an operator releases it."""
    view, reason = _form_target(visit)
    visit.app.operations.pausing.hold(view.id, reason=reason, actor=visit.actor)
    return visit.go(f"/deliveries/{view.id}")


def release(visit: Visit) -> Response:
    """Remove the delivery's hold."""
    view, reason = _form_target(visit)
    visit.app.operations.pausing.release(view.id, reason=reason, actor=visit.actor)
    return visit.go(f"/deliveries/{view.id}")


def cancel(visit: Visit) -> Response:
    """Cancel the delivery permanently. A running attempt finishes first and can still succeed."""
    view, reason = _form_target(visit)
    visit.app.operations.cancel(view.id, reason=reason, actor=visit.actor)
    return visit.go(f"/deliveries/{view.id}")


def settle(visit: Visit) -> Response:
    """Resolve a dead letter: go on to plan a replay, or discard it as already applied or no longer needed."""
    view, said_ = _form_target(visit)
    check_reason(said_)
    effect = visit.form.get("effect")
    if effect == "none":
        return visit.go("/redrives/new", delivery=view.id, settled=1, reason=said_)
    chosen = Selection(deliveries=(view.id,))
    visit.app.letters.discard(chosen, reason=said_, actor=visit.actor, applied=effect == "applied")
    return visit.go(f"/deliveries/{view.id}")


def headline(visit: Visit, view: DeliveryView, attempts: Sequence[AttemptView], because: Because) -> Headline:
    """Summarize the delivery's state and next step."""
    now, target = visit.now, visit.called(view.destination) if view.destination else view.handler
    mine = [one for one in attempts if one.generation == view.generation]
    last = mine[-1] if mine else None
    following = f"Attempt {view.attempt + 1} of {view.max_attempts}"
    if view.disposition == "leased":
        since = clock(view.started_at or now, now)
        title = f"Attempt {view.attempt} of {view.max_attempts} has been running since {since}"
        return Headline("run", "run", title, f"{sentence(dated(because.text, now))}.")
    if view.disposition == "waiting":
        latest = f"If it runs out of attempts or is not delivered by {clock(view.deadline_at, now)}"
        ends = f"{latest}, it becomes a dead letter."
        reasons = _visible_reasons(visit, because)
        code = reasons[0].code if reasons else "turn"
        if code == "retry" and last is not None:
            why = f"because {target} {said(last.category, last.status)}"
            title = f"{following} starts at {clock(view.available_at, now)}, {why}"
            return Headline("wait", "", title, f"That is {ago(view.available_at, now)}. {ends}")
        if code == "not_due":
            title = f"{following} is scheduled for {clock(view.available_at, now)}"
            return Headline("wait", "", title, f"That is {ago(view.available_at, now)}. {ends}")
        icon, why = _WAITS.get(code, ("wait", code.replace("_", " ")))
        tone = "" if code in (*_OF_OTHERS, "put_off", "turn") else "warn"
        told = [sentence(dated(one.text, now)) for one in reasons if one.text] or ["It will be sent automatically"]
        return Headline(icon, tone, f"Waiting because {why}", f"{'. '.join(told)}.")
    if view.disposition == "dead":
        return _dead(view, target, last, because, now)
    ended = last.ended_at if last is not None else view.first_queued_at
    if view.disposition == "cancelled":
        return Headline("off", "off", "Cancelled", f"{sentence(dated(because.text, now))}.")
    word = "Delivered" if view.disposition == "delivered" else "Finished with nothing to do"
    title = f"{word} at {clock(ended, now)}, on attempt {view.attempt} of {view.max_attempts}"
    return Headline(
        "ok" if word == "Delivered" else "noop", "off", title, f"Completed {ago(ended, now)}. No action needed."
    )


def _visible_reasons(visit: Visit, because: Because) -> list[Reason]:
    """Return the reasons for waiting, hiding those that would reveal other tenants' work to a restricted user."""
    reasons = [Reason(because.code, because.text), *because.also]
    if visit.actor.sees_all:
        return reasons
    return [replace(one, text="") if one.code in _SHARED else one for one in reasons if one.code not in _OF_OTHERS]


def _dead(view: DeliveryView, target: str, last: AttemptView | None, because: Because, now: int) -> Headline:
    since = clock(because.since_at or now, now)
    if view.effect == Verdict.APPLIED:
        lead = "Success was reported too late to change the delivery's state. It will not be retried automatically."
        acted = f"{target} processed it" if view.destination else "it took effect"
        return Headline("dead", "bad", f"Dead-lettered at {since}, although {acted}", lead)
    if view.effect == Verdict.IN_DOUBT:
        lead = "It will not be retried automatically. Check the outcome, then replay or discard it."
        acted = f"{target} may have processed it" if view.destination else "it may have taken effect"
        return Headline("dead", "bad", f"Dead-lettered at {since}, but {acted}", lead)
    why = f"{target} {said(last.category, last.status)}" if last is not None else "it reached its max age"
    lead = "No attempt took effect. It will not be retried automatically."
    return Headline("dead", "bad", f"Dead-lettered at {since}, because {why}", lead)


# --- the timeline ------------------------------------------------------------------------------------


def items(view: DeliveryView, entries: Sequence[TimelineEntry], now: int) -> Iterator[Item]:
    """Yield timeline rows, merging each retry into the attempt that caused it and marking idle gaps."""
    retries = {entry.facts.get("fence"): entry for entry in entries if entry.kind == "retry"}
    died_at: int | None = None
    for entry in entries:
        if died_at is not None and entry.at - died_at > _MIN_GAP_US:
            yield Item("gap", lasting(entry.at - died_at), None, "", "", "in the dead-letter queue")
        died_at = entry.at if entry.kind == "dead_letter" else None
        if entry.kind == "accepted":
            facts = entry.facts
            yield _generation("Original delivery", facts, 0, entry.at)
        if entry.kind == "generation":
            yield _generation("Replay", entry.facts, entry.facts["generation"], entry.at)
        elif entry.kind != "retry":
            yield _item(entry, retries.get(entry.facts.get("fence")), now)
    if view.disposition == "waiting" and view.available_at > now:
        at = f"at {clock(view.available_at, now)}"
        yield Item(
            "ahead",
            ago(view.available_at, now),
            view.available_at,
            "wait",
            "",
            "",
            f"Attempt {view.attempt + 1} of {view.max_attempts}",
            rest=f" {at}",
        )
    elif view.disposition == "dead":
        yield Item("ahead", "now", now, "", "", "In the dead-letter queue until replayed or discarded")


def _generation(name: str, facts: dict[str, Any], number: int, at: int) -> Item:
    until = str(facts["deadline_at"])[:16].replace("T", " ")
    return Item(
        "gen",
        "",
        at,
        "",
        "",
        name,
        small=f"generation {number}, up to {plural(facts['max_attempts'], 'attempt')} until {until}",
    )


def _item(entry: TimelineEntry, retry: TimelineEntry | None, now: int) -> Item:
    facts, when = entry.facts, ""
    if entry.kind == "accepted":
        what = facts.get("event_type")
        return Item("", when, entry.at, "", "", f"Accepted for {what}" if what else "Accepted")
    if entry.kind in ("reserved", "leased"):
        which = entry.text.partition(" started")[0]
        by = f"by {facts['worker']}" if facts.get("worker") else ""
        return Item("open", when, entry.at, "", "", f"{sentence(which)} started", small=by)
    if entry.kind == "attempt":
        return _ended(entry, retry, now)
    if entry.kind == "dead_letter":
        rest = entry.text.partition(": ")[2]
        name = f"Dead letter {facts['dead_letter']:,}" if "dead_letter" in facts else "Dead letter"
        return Item("", when, entry.at, "dead", "bad", "", name, rest=f": {rest}")
    if entry.kind in ("planned", "approved"):
        icon, word = ("plan", "Added to a replay") if entry.kind == "planned" else ("yes", "Replay approved")
        said_ = f"{word} by {facts['actor']}: “{facts['reason']}”"
        return Item("", when, entry.at, icon, "", said_, small=facts["redrive"])
    icon = {"paused": "pause", "held": "pause", "cancelled": "off"}.get(entry.kind, "")
    return Item("", when, entry.at, icon, "", sentence(dated(entry.text, now)))


def _ended(entry: TimelineEntry, retry: TimelineEntry | None, now: int) -> Item:
    facts = entry.facts
    outcome = str(facts["outcome"])
    icon, tone = {
        "retryable": ("retry", ""),
        "unknown": ("unsure", "warn"),
        "permanent": ("dead", "bad"),
        "no_op": ("noop", "off"),
    }.get(outcome, ("ok", "off"))
    status = f" {facts['status']}" if facts.get("status") is not None else ""
    error = f" ({facts['error']})" if facts.get("error") else ""
    rest = f"{status}{error}, after {lasting(facts['duration_us'])}"
    if outcome == "unknown":
        rest += ". It may have taken effect"
    if retry is not None:
        rest += f". Next attempt at {str(retry.facts['next_at'])[11:19]}"
    elif outcome == "retryable":
        rest += ". No more automatic retries"
    return Item("", "", entry.at, icon, tone, "Outcome ", outcome, str(facts["category"]), rest)
