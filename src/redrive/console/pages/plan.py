"""The new replay page: a preview of included and excluded dead letters, and plan creation."""

from __future__ import annotations

import secrets
from collections import Counter
from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from typing import Any, Final, NamedTuple

from starlette.responses import Response

from redrive.console import background_queries as late
from redrive.console import filters as choosing
from redrive.console.filters import CATEGORIES, DOUBTS, WINDOWS
from redrive.console.formatting import LEFT_OUT, dated
from redrive.console.pages.destinations import trial
from redrive.console.pages.redrives import checks, twice
from redrive.console.request_context import UserContext
from redrive.domain.actor import Role
from redrive.domain.gates import Rate
from redrive.domain.recovery import ATTEMPTS, ExclusionReason
from redrive.domain.release import CANARY, HALT_PERCENT
from redrive.domain.values import check_reason
from redrive.errors import Conflict, Forbidden, InvalidInput, NotFound, RedriveError
from redrive.insight.bounded_queries import BoundedQueries
from redrive.ledger.records import DeadLetterCount
from redrive.operations.history import History
from redrive.recovery.bulk_selection import still_waiting
from redrive.recovery.evidence import ORIGIN_DEPTH
from redrive.recovery.plans import RATE, Pacing
from redrive.recovery.preview import PlanPreview, Selection

_RESUBMIT_S: Final = 60
"""Seconds during which resubmitting the same form returns the existing plan."""


def selection(visit: UserContext) -> Selection:
    """Build the dead-letter selection from the request."""
    ids = choosing.delivery_ids(visit)
    settled = visit.given("settled") is not None
    if ids is None:
        return Selection(choosing.dead_filter(visit), doubts_settled=settled)
    return Selection(deliveries=ids, doubts_settled=settled)


def pacing(visit: UserContext) -> Pacing:
    """Parse the form's rate, canary size, halt threshold and attempts. Raises :class:`InvalidInput`."""
    rate = visit.form.get("rate", "").strip()
    return Pacing(
        rate=Rate.parse(f"{rate}/s" if rate.isdecimal() else rate),
        canary=_whole(visit.form.get("canary", ""), "canary"),
        halt_percent=_whole(visit.form.get("halt", "").strip().removesuffix("%"), "halt"),
        attempts=_whole(visit.form.get("attempts", ""), "attempts"),
    )


def _whole(text: str, param: str) -> int:
    if not text.strip().isdecimal() or len(text) > 18:
        raise InvalidInput(f"{param} must be a whole number", param=param)
    return int(text)


class PendingPreview(NamedTuple):
    """Metadata of a large preview that runs in the background."""

    counts: Sequence[DeadLetterCount]
    frozen: Mapping[str, str]
    """The selection as query parameters, with absolute times."""
    begun_at: int


class PendingPlan(NamedTuple):
    """Metadata of a large plan that is being created in the background."""

    form: Mapping[str, str]
    many: int
    number: str
    """The task ID in the progress page's URL."""


class SelectionPreview(NamedTuple):
    """A preview of a selection.

    ``now`` is the current result. ``found`` is the same, unless nothing can be replayed because of pauses; it then
    shows the result after resuming.
    """

    now: PlanPreview
    found: PlanPreview
    settled: bool = False
    """Whether held unknown outcomes are included."""
    consent: str | None = None
    """The value of the ``settled`` parameter that includes them: a digest of exactly these deliveries."""

    def summed(self) -> SelectionPreview:
        """Return a copy of the replay preview without its individual dead letters, small enough to cache."""
        return self._replace(now=_summed(self.now), found=_summed(self.found))


@dataclass(frozen=True, slots=True)
class _PreviewSummary(PlanPreview):
    """A replay preview that keeps the counts but not the individual dead letters, so that it can be cached."""

    many: int = 0

    @property
    def selected(self) -> int:
        """Number of dead letters to replay."""
        return self.many


def _look(visit: UserContext, chosen: Selection) -> SelectionPreview:
    """Preview which of the selected dead letters a replay would include.

    Those left out because they may already have taken effect are included only if the user agreed to replay exactly
    this set of deliveries.
    """
    look = _preview(visit, chosen)
    if chosen.doubts_settled:
        consent = look.found.digest
        if chosen.deliveries or visit.given("settled") == consent:
            return look._replace(settled=True, consent=consent)
        return _preview(visit, replace(chosen, doubts_settled=False))._replace(consent=consent)
    if ExclusionReason.IN_DOUBT in look.found.left_out:
        return look._replace(consent=_preview(visit, replace(chosen, doubts_settled=True)).found.digest)
    return look


def _preview(visit: UserContext, chosen: Selection) -> SelectionPreview:
    now = found = visit.app.plans.preview(chosen, actor=visit.actor)
    if not now.selected and ExclusionReason.PAUSED in now.left_out:
        found = visit.app.plans.preview(chosen, actor=visit.actor, unpaused=True)
    return SelectionPreview(now, found)


def _summed(found: PlanPreview) -> PlanPreview:
    known = {each.name: getattr(found, each.name) for each in fields(PlanPreview)}
    return _PreviewSummary(**{**known, "letters": ()}, many=found.selected)


def _counted(visit: UserContext, chosen: Selection) -> Sequence[DeadLetterCount]:
    """Count the dead letters that match the selection's filter, by destination and failure reason.

    The filter on unknown outcomes is ignored, because applying it requires inspecting each dead letter.
    """
    return () if chosen.deliveries else visit.app.operations.dead_letter_counts(replace(chosen.filter, ambiguous=None))


def _frozen(visit: UserContext, chosen: Selection, query: Mapping[str, str]) -> tuple[Selection, dict[str, str]]:
    """Give a dead letter selection a fixed end time, and return it with the equivalent URL query parameters.

    This keeps dead letters created after the preview out of the plan. A selection by delivery ID is left unchanged.
    """
    if chosen.deliveries:
        return chosen, dict(query)
    fixed = replace(chosen.filter, until=chosen.filter.until or visit.now + 1)
    return replace(chosen, filter=fixed), {**query, **choosing.absolute_times(fixed)}


def _cache_key(visit: UserContext, query: Mapping[str, str]) -> Hashable:
    """Return a preview's cache key, which includes the user's access restrictions and the active pauses."""
    paused = frozenset((one.kind, one.name, one.paused_at) for one in visit.pauses)
    whose = (visit.actor.tenants, visit.actor.event_types, visit.tenant)
    return ("look", *whose, paused, visit.given("settled"), frozenset(query.items() - {("tenant", visit.tenant)}))


def new(visit: UserContext) -> Response:
    """Preview a replay without changing anything. Large selections are inspected in the background."""
    chosen, query = selection(visit), choosing.query(visit)
    task = visit.late.find(_cache_key(visit, query)) if visit.form or visit.given("each") is not None else None
    if task is None or (task.age_s > late.GOOD_S and not visit.form):
        counts = _counted(visit, chosen)
        fixed, frozen = _frozen(visit, chosen, query)
        if sum(one.count for one in counts) <= late.QUICK:
            return _plan(visit, fixed, _look(visit, fixed), frozen)
        task = visit.late.begin(
            [_cache_key(visit, query), _cache_key(visit, frozen)],
            lambda: _look(visit, fixed).summed(),
            about=PendingPreview(counts, frozen, visit.now),
        )
        if not visit.form:
            return visit.go("/redrives/new", **_address(visit, query), each=1)
    counts, frozen, looked_at = task.about
    done, lost = task.done, task.lost
    if done and lost is None:
        return _plan(visit, chosen, task.result(), frozen, looked_at)
    visit.error = visit.error or lost
    matches = Counter[tuple[str, str]]()
    for one in counts:
        matches[one.destination, one.category] += one.count
    many = sum(matches.values())
    return visit.page(
        "redrive-many.html",
        "redrives",
        "New replay",
        state="lost" if lost else "looking",
        again=visit.href("/redrives/new", **_address(visit, query)) if lost else None,
        many=many,
        matches=matches.most_common(),
        takes=late.takes_us(many),
        query=query,
        making=False,
    )


def _address(visit: UserContext, query: Mapping[str, str]) -> dict[str, str | None]:
    """Return the query parameters for a link back to this replay preview, without the ``each`` parameter."""
    return {**query, "settled": visit.given("settled"), "reason": visit.request.query_params.get("reason")}


def _plan(
    visit: UserContext,
    chosen: Selection,
    look: SelectionPreview,
    frozen: Mapping[str, str],
    looked_at: int | None = None,
) -> Response:
    """Render the preview. ``looked_at`` is the start time of a background preview."""
    now, found = look.now, look.found
    query = choosing.query(visit)
    kept = [one for one in (ExclusionReason.PAUSED, ExclusionReason.DESTINATION_DISABLED) if one in now.left_out]
    rules = visit.app.plans.rules()
    second = rules.needs_second(found.selected)
    return visit.page(
        "redrive-new.html",
        "redrives",
        "New replay",
        found=found,
        looked_at=looked_at,
        to=visit.several(group.destination for group in found.groups if group.again),
        to_one=next((group.destination for group in found.groups if group.again), None),
        options=options(visit, query),
        second=second,
        shown=_fingerprint(found, second=second),
        over=rules.approve_over,
        good_for=rules.good_for,
        delivery=visit.given("delivery"),
        waiting=_still_waiting(visit, found),
        bound=_violated_rule(visit, found),
        reason=visit.given("reason") or "",
        mended=_suggested_reason(visit, found),
        settled=look.consent if look.settled else None,
        consent=look.consent,
        consent_lapsed=chosen.doubts_settled and not look.settled,
        frozen=frozen,
        query=query,
        defaults={"rate": RATE.tokens, "canary": CANARY, "halt": f"{HALT_PERCENT}%", "attempts": ATTEMPTS},
        left_out=[(count, *LEFT_OUT.get(why, (why, ""))) for why, count in found.left_out.items()],
        checks=[twice(visit, found.groups, looked_at or visit.now, found.ambiguities), *checks(visit, found, second)],
        windows=WINDOWS,
        doubts=DOUBTS,
        more_fields=choosing.more_fields(),
        later=bool(found.selected and not now.selected),
        kept=kept[0] if kept and not now.selected else None,
        **_blocked_destination(visit, now),
        categories=CATEGORIES,
        tenants=sorted(visit.actor.tenants or {tenant for tenant, _ in visit.destinations.values()}),
        takes=round(found.selected * 1e6 / RATE.per_second),
    )


def _still_waiting(visit: UserContext, found: PlanPreview) -> bool:
    """Return whether the selection matches waiting deliveries, which need a retry instead of a replay."""
    if visit.given("delivery") is not None:
        return ExclusionReason.UNDER_WAY in found.left_out
    waiting = still_waiting(choosing.dead_filter(visit))
    return bool(BoundedQueries(visit.app.ledger, visit.actor).deliveries(waiting, after=None, limit=1).items)


def _fingerprint(found: PlanPreview, *, second: bool) -> str:
    """Return a fingerprint of the previewed action, which is checked when the form is submitted."""
    return f"{'approve' if second else 'send'} {found.digest}"


def _blocked_destination(visit: UserContext, found: PlanPreview) -> dict[str, Any]:
    """Return template variables that describe the destination whose dead letters were left out of a replay preview.

    ``shut`` is the destination, or None unless there is exactly one. ``trial`` is its last test result if it is paused.
    """
    to = {group.destination for group in found.groups if group.left_out}
    shut = next(iter(to)) if len(to) == 1 else None
    pause = next((one for one in visit.pauses if (one.kind, one.name) == ("destination", shut)), None)
    if pause is None or shut not in visit.destinations or visit.event_types is not None:
        return {"shut": shut, "trial": None}
    done = History(visit.app.ledger).destination(pause.name, actor=visit.actor)[::-1]
    return {"shut": shut, "trial": trial(done, pause.paused_at)}


def _violated_rule(visit: UserContext, found: PlanPreview) -> str | None:
    """Return why this replay plan would be rejected, or None, so that the preview page can suggest a remedy.

    ``tenants`` and ``many`` mean too many tenants or deliveries for the user's role. ``proof`` means that a fix is
    required and none has been recorded.
    """
    rules = visit.app.plans.rules()
    ceiling = rules.ceiling(visit.actor.role)
    if len(found.tenants) > 1 and visit.actor.role < Role.APPROVER:
        return "tenants"
    if ceiling is not None and found.selected > ceiling.deliveries:
        return "many"
    return "proof" if rules.proof_for & set(found.causes) and found.without_change(restart_counts=True) else None


def _suggested_reason(visit: UserContext, found: PlanPreview) -> str:
    """Suggest a replay reason from the fixes recorded in the ledger."""
    known = [dated(one.text, visit.now) for one in found.evidence if one.name != ORIGIN_DEPTH]
    return "; ".join(known[:3]) if all(one.ok for one in found.evidence) else ""


def options(visit: UserContext, query: Mapping[str, str]) -> list[str]:
    """Return the equivalent CLI options, using the destination's name instead of its ID."""
    named = dict(query)
    if named.get("destination") in visit.destinations:
        tenant, name = visit.destinations[named["destination"]]
        named = {"tenant": tenant, **named, "destination": name}
    return choosing.cli_options(named)


def create(visit: UserContext) -> Response:
    """Create the plan, and start it unless it needs approval. A double submission creates one plan.

    If the selection no longer matches the preview, nothing is created and the updated preview is shown.
    """
    choosing.check_posted(visit)
    chosen, how, reason = selection(visit), pacing(visit), visit.form.get("reason", "")
    check_reason(reason)
    seen = visit.late.find(_cache_key(visit, choosing.query(visit)))
    many = sum(one.count for one in (_counted(visit, chosen) if seen is None else seen.about.counts))
    beside = many > late.QUICK

    def make() -> str:
        try:
            return _make(visit, chosen, how, reason, beside=beside)
        except Forbidden as exc:
            if beside:  # audit here, because the progress page only displays the error
                visit.refusals.tell(visit.actor, "plan a replay", exc.message)
            raise

    pressed = (str(visit.actor), visit.asked, frozenset(visit.form.items()))
    number = secrets.token_hex(8)
    task = visit.late.begin(
        [pressed, (str(visit.actor), number)],
        make,
        about=PendingPlan(visit.form, many, number),
        good_s=_RESUBMIT_S,
        beside=beside,
        decided=True,
    )
    if not beside:
        return visit.go(f"/redrives/{task.result()}")
    return visit.go(f"/redrives/making/{task.about.number}", **_address(visit, choosing.query(visit)))


def _make(visit: UserContext, chosen: Selection, how: Pacing, reason: str, *, beside: bool) -> str:
    """Create the plan if it matches the preview, start it unless it needs approval, and return its ID."""
    look = _look(visit, chosen)
    second = visit.app.plans.rules().needs_second(look.now.selected)
    if look.now.selected and visit.seen.get("plan") != _fingerprint(look.now, second=second):
        if beside:  # replace the cached preview, so that the next page shows the current selection
            query = choosing.query(visit)
            about = PendingPreview(_counted(visit, chosen), query, visit.now)
            visit.late.begin([_cache_key(visit, query)], look.summed, about=about, beside=False)
        raise Conflict("the plan has changed since the preview", param="plan", hint="review it and submit again")
    chosen = replace(chosen, doubts_settled=look.settled)
    view = visit.app.plans.create(chosen, reason=reason, actor=visit.actor, pacing=how, seen=look.now)
    if not (view.needs_approval or second):
        visit.app.releases.start(view.id, actor=visit.actor, attended=True)
    return view.id


def making(visit: UserContext) -> Response:
    """Show progress while a large plan is created, then redirect to the plan or show the error."""
    task = visit.late.find((str(visit.actor), visit.request.path_params["number"]))
    if task is None:
        raise NotFound("this progress page has expired", hint="if the plan was created, it is listed under Replays")
    visit.form, many, _ = task.about
    if not task.done:
        return visit.page(
            "redrive-many.html",
            "redrives",
            "New replay",
            state="making",
            again=None,
            many=many,
            matches=(),
            takes=2 * late.takes_us(many),
            query={},
            making=True,
        )
    try:
        return visit.go(f"/redrives/{task.result()}")
    except RedriveError as exc:
        visit.error = exc
        return new(visit)
