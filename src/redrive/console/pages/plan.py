"""The page on which a redrive is planned: what would go out, what not and why; and making the plan."""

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
from redrive.console.formatting import LEFT_OUT, dated, quoted
from redrive.console.pages.destinations import trial
from redrive.console.pages.redrives import checks, twice
from redrive.console.request_context import Visit
from redrive.domain.actor import Role
from redrive.domain.gates import Rate
from redrive.domain.recovery import ATTEMPTS, LeftOut
from redrive.domain.release import CANARY, HALT_PERCENT
from redrive.domain.values import check_reason
from redrive.errors import Conflict, Forbidden, InvalidInput, NotFound, RedriveError
from redrive.ledger.records import DeadCount
from redrive.ledger.times import iso
from redrive.operations.history import History
from redrive.recovery.plans import RATE, Pacing
from redrive.recovery.preview import Selection, Survey

_PRESSED_S: Final = 60
"""For how long the same form, posted again, leads to the plan that it has made."""
_FLAGS: Final = {
    "tenant": "tenant",
    "destination": "destination",
    "category": "category",
    "event": "event-type",
    "handler": "handler",
    "scope": "scope",
    "since": "since",
    "until": "until",
    "redrive": "redrive",
}
"""The same choice on the command line."""


def selection(visit: Visit) -> Selection:
    """The dead letters that the address or the form names."""
    one = visit.given("delivery")
    settled = visit.given("settled") is not None
    if one is None:
        return Selection(choosing.dead_filter(visit), doubts_settled=settled)
    return Selection(deliveries=(visit.app.operations.show(one, actor=visit.actor).id,), doubts_settled=settled)


def pacing(visit: Visit) -> Pacing:
    """How it is to go out, as the form says. Raises :class:`InvalidInput`."""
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


class Looking(NamedTuple):
    """What is known of very many before each is looked at."""

    counts: Sequence[DeadCount]
    frozen: Mapping[str, str]
    """The choice as an address has it."""
    begun_at: int


class Making(NamedTuple):
    """A plan of very many that is being made."""

    form: Mapping[str, str]
    many: int
    number: str
    """In the address of the page that waits for it."""


class Look(NamedTuple):
    """What a selection is made of: as it is ``now``, and as it would be once nothing is paused, where that keeps all of
    it back.
    """

    now: Survey
    found: Survey
    settled: bool = False
    """Whether held unknown outcomes are included."""
    consent: str | None = None
    """The value of the ``settled`` parameter that includes them: a digest of exactly these deliveries."""

    def summed(self) -> Look:
        """Drop the individual dead letters, so that the result can be cached."""
        return self._replace(now=_summed(self.now), found=_summed(self.found))


@dataclass(frozen=True, slots=True)
class _Summed(Survey):
    """A survey without each single dead letter, which may be kept while somebody reads the page."""

    many: int = 0

    @property
    def selected(self) -> int:
        """How many go again."""
        return self.many


def _look(visit: Visit, chosen: Selection) -> Look:
    """Preview a selection. Include held unknown outcomes only if the user consented to the same deliveries."""
    look = _preview(visit, chosen)
    if chosen.doubts_settled:
        consent = look.found.digest
        if chosen.deliveries or visit.given("settled") == consent:
            return look._replace(settled=True, consent=consent)
        return _preview(visit, replace(chosen, doubts_settled=False))._replace(consent=consent)
    if LeftOut.IN_DOUBT in look.found.left_out:
        return look._replace(consent=_preview(visit, replace(chosen, doubts_settled=True)).found.digest)
    return look


def _preview(visit: Visit, chosen: Selection) -> Look:
    now = found = visit.app.plans.look(chosen, actor=visit.actor)
    if not now.selected and LeftOut.PAUSED in now.left_out:
        found = visit.app.plans.look(chosen, actor=visit.actor, unpaused=True)
    return Look(now, found)


def _summed(found: Survey) -> Survey:
    known = {each.name: getattr(found, each.name) for each in fields(Survey)}
    return _Summed(**{**known, "letters": ()}, many=found.selected)


def _counted(visit: Visit, chosen: Selection) -> Sequence[DeadCount]:
    """What matches, by destination and reason, whatever it may have done: that takes a look at each."""
    return () if chosen.deliveries else visit.app.operations.dead_counts(replace(chosen.filter, ambiguous=None))


def _frozen(visit: Visit, chosen: Selection, query: Mapping[str, str]) -> tuple[Selection, dict[str, str]]:
    """The same choice with its times as they are now, and as an address has it: what is shown is what will be planned,
    and nothing that dies from now on. One delivery that is named is meant whenever it died.
    """
    if chosen.deliveries:
        return chosen, dict(query)
    fixed = replace(chosen.filter, until=chosen.filter.until or visit.now + 1)
    times = {"since": fixed.since, "until": fixed.until}
    return replace(chosen, filter=fixed), {**query, **{name: iso(at) for name, at in times.items() if at is not None}}


def _name(visit: Visit, query: Mapping[str, str]) -> Hashable:
    """Of a look at all that an address chooses. It is another one for who sees other work, and under other pauses."""
    paused = frozenset((one.kind, one.name, one.paused_at) for one in visit.pauses)
    whose = (visit.actor.tenants, visit.actor.event_types, visit.tenant)
    return ("look", *whose, paused, visit.given("settled"), frozenset(query.items() - {("tenant", visit.tenant)}))


def new(visit: Visit) -> Response:
    """What would go out, and what not. Changes nothing. Very many are counted now, and looked at beside the page."""
    chosen, query = selection(visit), choosing.query(visit)
    task = visit.late.find(_name(visit, query)) if visit.form or visit.given("each") is not None else None
    if task is None or (task.age_s > late.GOOD_S and not visit.form):
        counts = _counted(visit, chosen)
        fixed, frozen = _frozen(visit, chosen, query)
        if sum(one.count for one in counts) <= late.QUICK:
            return _plan(visit, fixed, _look(visit, fixed), frozen)
        task = visit.late.begin(
            [_name(visit, query), _name(visit, frozen)],
            lambda: _look(visit, fixed).summed(),
            about=Looking(counts, frozen, visit.now),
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
        "New plan",
        state="lost" if lost else "looking",
        again=visit.href("/redrives/new", **_address(visit, query)) if lost else None,
        many=many,
        matches=matches.most_common(),
        takes=late.takes_us(many),
        query=query,
        making=False,
    )


def _address(visit: Visit, query: Mapping[str, str]) -> dict[str, str | None]:
    """All that the address of a plan says, but for ``each``."""
    return {**query, "settled": visit.given("settled"), "reason": visit.request.query_params.get("reason")}


def _plan(
    visit: Visit, chosen: Selection, look: Look, frozen: Mapping[str, str], looked_at: int | None = None
) -> Response:
    """The page of a plan that could be made. ``looked_at``: when each of very many was."""
    now, found = look.now, look.found
    query = choosing.query(visit)
    kept = [one for one in (LeftOut.PAUSED, LeftOut.DESTINATION_DISABLED) if one in now.left_out]
    rules = visit.app.plans.rules()
    second = rules.needs_second(found.selected)
    return visit.page(
        "redrive-new.html",
        "redrives",
        "New plan",
        found=found,
        looked_at=looked_at,
        to=visit.several(group.destination for group in found.groups if group.again),
        to_one=next((group.destination for group in found.groups if group.again), None),
        options=options(visit, query),
        second=second,
        shown=_shown(found, second=second),
        over=rules.approve_over,
        good_for=rules.good_for,
        delivery=visit.given("delivery"),
        bound=_bound(visit, found),
        reason=visit.given("reason") or "",
        mended=_mended(visit, found),
        settled=look.consent if look.settled else None,
        consent=look.consent,
        consent_lapsed=chosen.doubts_settled and not look.settled,
        frozen=frozen,
        query=query,
        defaults={"rate": RATE.tokens, "canary": CANARY, "halt": f"{HALT_PERCENT}%", "attempts": ATTEMPTS},
        left_out=[(count, *LEFT_OUT.get(why, (why, ""))) for why, count in found.left_out.items()],
        checks=[twice(visit, found.groups, looked_at or visit.now), *checks(visit, found, second)],
        windows=WINDOWS,
        doubts=DOUBTS,
        later=bool(found.selected and not now.selected),
        kept=kept[0] if kept and not now.selected else None,
        **_shut(visit, now),
        categories=CATEGORIES,
        tenants=sorted(visit.actor.tenants or {tenant for tenant, _ in visit.destinations.values()}),
        takes=round(found.selected * 1e6 / RATE.per_second),
    )


def _shown(found: Survey, *, second: bool) -> str:
    """What a page has said would be done: it is compared when somebody presses the button."""
    return f"{'approve' if second else 'send'} {found.digest}"


def _shut(visit: Visit, found: Survey) -> dict[str, Any]:
    """Where nothing goes out to, if that is one destination; and what its last test showed, if it is paused itself."""
    to = {group.destination for group in found.groups if group.left_out}
    shut = next(iter(to)) if len(to) == 1 else None
    pause = next((one for one in visit.pauses if (one.kind, one.name) == ("destination", shut)), None)
    if pause is None or shut not in visit.destinations or visit.event_types is not None:
        return {"shut": shut, "trial": None}
    done = History(visit.app.ledger).destination(pause.name, actor=visit.actor)[::-1]
    return {"shut": shut, "trial": trial(done, pause.paused_at)}


def _bound(visit: Visit, found: Survey) -> str | None:
    """What would be refused, so that the page leads around it: ``tenants``, ``many`` or ``proof``."""
    rules = visit.app.plans.rules()
    ceiling = rules.ceiling(visit.actor.role)
    if len(found.tenants) > 1 and visit.actor.role < Role.APPROVER:
        return "tenants"
    if ceiling is not None and found.selected > ceiling.deliveries:
        return "many"
    return "proof" if rules.proof_for & set(found.causes) and found.without_change(restart_counts=True) else None


def _mended(visit: Visit, found: Survey) -> str:
    """What the ledger itself knows to be different by now, as a reason to begin with."""
    known = [dated(one.text, visit.now) for one in found.evidence]
    return "; ".join(known[:3]) if all(one.ok for one in found.evidence) else ""


def options(visit: Visit, query: Mapping[str, str]) -> list[str]:
    """The same choice on the command line, with the destination's name."""
    named = dict(query)
    if named.get("destination") in visit.destinations:
        tenant, name = visit.destinations[named["destination"]]
        named = {"tenant": tenant, **named, "destination": name}
    doubted = {None: [], "0": ["--not-ambiguous"]}.get(query.get("doubt"), ["--ambiguous"])
    return [f"--{_FLAGS[name]} {quoted(text)}" for name, text in named.items() if name in _FLAGS] + doubted


def create(visit: Visit) -> Response:
    """Freeze the plan; one that nobody else has to approve goes out at once. Pressed twice, it is one plan.

    If it is not what the page has shown any more, nothing is done, and the page comes again as it is now.
    """
    choosing.check_posted(visit)
    chosen, how, reason = selection(visit), pacing(visit), visit.form.get("reason", "")
    check_reason(reason)
    seen = visit.late.find(_name(visit, choosing.query(visit)))
    many = sum(one.count for one in (_counted(visit, chosen) if seen is None else seen.about.counts))
    beside = many > late.QUICK

    def make() -> str:
        try:
            return _make(visit, chosen, how, reason, beside=beside)
        except Forbidden as exc:
            if beside:  # whoever looks for it later is told, and has not asked again
                visit.refusals.tell(visit.actor, "plan a redrive", exc.message)
            raise

    pressed = (str(visit.actor), visit.asked, frozenset(visit.form.items()))
    number = secrets.token_hex(8)
    task = visit.late.begin(
        [pressed, (str(visit.actor), number)],
        make,
        about=Making(visit.form, many, number),
        good_s=_PRESSED_S,
        beside=beside,
        decided=True,
    )
    if not beside:
        return visit.go(f"/redrives/{task.result()}")
    return visit.go(f"/redrives/making/{task.about.number}", **_address(visit, choosing.query(visit)))


def _make(visit: Visit, chosen: Selection, how: Pacing, reason: str, *, beside: bool) -> str:
    """Make the plan if it is what the page has shown, and start it if nobody has to approve it; its ID."""
    look = _look(visit, chosen)
    second = visit.app.plans.rules().needs_second(look.now.selected)
    if look.now.selected and visit.seen.get("plan") != _shown(look.now, second=second):
        if beside:  # the page that follows shows this look, and not the one before
            query = choosing.query(visit)
            about = Looking(_counted(visit, chosen), query, visit.now)
            visit.late.begin([_name(visit, query)], look.summed, about=about, beside=False)
        raise Conflict("it is not what the page has shown any more", param="plan", hint="look at it again")
    chosen = replace(chosen, doubts_settled=look.settled)
    view = visit.app.plans.create(chosen, reason=reason, actor=visit.actor, pacing=how, seen=look.now)
    if not (view.needs_approval or second):
        visit.app.releases.start(view.id, actor=visit.actor, attended=True)
    return view.id


def making(visit: Visit) -> Response:
    """A plan of very many that is being made; then that plan, or why there is none."""
    task = visit.late.find((str(visit.actor), visit.request.path_params["number"]))
    if task is None:
        raise NotFound("that is not being made any more", hint="if it was made, it is among the redrives")
    visit.form, many, _ = task.about
    if not task.done:
        return visit.page(
            "redrive-many.html",
            "redrives",
            "New plan",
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
