"""The resend page: a preview of the events to resend or backfill, and plan creation."""

from typing import Any, Final

from starlette.responses import Response

from redrive.console import filters
from redrive.console.formatting import EXCLUSION_LABELS
from redrive.console.pages.plan import parse_pacing
from redrive.console.request_context import UserContext
from redrive.console.search import Search, filter_keys
from redrive.domain.plan_wording import resend_wording
from redrive.domain.recovery import DEFAULT_REPLAY_ATTEMPTS
from redrive.domain.release import DEFAULT_CANARY_SIZE, HALT_PERCENT
from redrive.domain.selectors import without_none
from redrive.errors import InvalidInput, NotFound
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.times import format_iso
from redrive.operations.replays.pacing import DEFAULT_RATE
from redrive.operations.replays.preview import SeenPlan

SEARCH: Final = Search(
    "Resend events",
    "redrives",
    filter_keys(DeliveryFilter, "tenant", "destination", "event_type", "event_id", "since", "until"),
    example="destination:orders since:3h",
    extra_params=("backfill", "include"),
)
_PARAMETERS: Final = ("delivery", *(key.param for key in SEARCH.keys), *SEARCH.extra_params)
_RESUBMIT_S: Final = 60
"""Seconds during which resubmitting the same form returns the existing plan."""


def _selection(visit: UserContext) -> dict[str, Any] | None:
    """Return the selection's arguments, with a fixed end time, or None until there is a destination and a start."""
    filters.refuse_mistyped_filters(visit)
    if delivery := visit.param("delivery"):
        return {"deliveries": visit.app.operations.show(delivery, actor=visit.actor).id}
    if not (visit.param("destination") and (visit.param("since") or visit.param("event_id"))):
        return None
    backfill = visit.param("backfill") == "1"
    since = filters.parse_past_time(visit, "since", visit.now)
    until = filters.parse_past_time(visit, "until", visit.now) or visit.now + 1
    return without_none(
        tenant=visit.param("tenant"),
        destination=visit.param("destination"),
        event_type=visit.param("event"),
        event_id=visit.param("event_id"),
        since=None if since is None else format_iso(since),
        until=format_iso(until),
        backfill=backfill,
        include_received=backfill and visit.param("include") == "received",
        allow_in_doubt=backfill and visit.param("include") == "in_doubt",
    )


@SEARCH.handles
def new(visit: UserContext) -> Response:
    """Render the filters and, once they are set, the preview."""
    query = {name: visit.param(name) for name in _PARAMETERS}
    preview_variables: dict[str, Any] = {"found": None}
    try:
        if selection := _selection(visit):
            plan_preview = visit.app.preview_resend(**selection, actor=visit.actor)
            preview_variables = {
                "found": plan_preview,
                "wording": resend_wording(plan_preview.as_dict()),
                "to": visit.name_or_count(
                    plan_preview.destinations
                    if plan_preview.copies_messages
                    else (group.destination for group in plan_preview.groups)
                ),
                "frozen": query | {name: selection[name] for name in ("since", "until") if name in selection},
                "second": visit.app.plans.rules().needs_second(plan_preview.selected),
                "left_out": [(count, *EXCLUSION_LABELS[cause]) for cause, count in plan_preview.left_out.items()],
                "takes": round(plan_preview.selected * 1e6 / DEFAULT_RATE.per_second),
            }
    except InvalidInput as exc:
        visit.error = visit.error or exc
    except NotFound as exc:
        if query["delivery"] is not None:
            raise
        visit.error = visit.error or exc  # an unknown destination, which the user can replace in the search box
    defaults = {
        "rate": DEFAULT_RATE.tokens,
        "canary": DEFAULT_CANARY_SIZE,
        "halt": f"{HALT_PERCENT}%",
        "attempts": DEFAULT_REPLAY_ATTEMPTS,
    }
    return visit.page(
        "resend.html",
        "redrives",
        "Resend events",
        query=query,
        defaults=defaults,
        search_box=None if query["delivery"] else SEARCH.box(visit),
        **preview_variables,
    )


def create(visit: UserContext) -> Response:
    """Create the previewed plan, and start it unless it needs approval. A double submission creates one plan."""
    filters.check_bulk_filters(visit)
    selection = _selection(visit)
    if selection is None:
        raise InvalidInput("choose a destination and a start time")
    pacing, reason = parse_pacing(visit), visit.form.get("reason", "")

    def create_plan() -> str:
        return visit.app.resend(
            **selection,
            reason=reason,
            rate=pacing.rate,
            canary=pacing.canary,
            halt_percent=pacing.halt_percent,
            attempts=pacing.attempts,
            seen=SeenPlan(visit.displayed_values.get("digest", "")),
            start=visit.displayed_values.get("action") == "send",
            attended=True,
            actor=visit.actor,
        ).id

    submission = (str(visit.actor), visit.requested_path, frozenset(visit.form.items()))
    task = visit.background_queries.begin([submission], create_plan, good_s=_RESUBMIT_S, beside=False, decided=True)
    return visit.redirect(f"/redrives/{task.result()}")
