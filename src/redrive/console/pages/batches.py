"""The list of batches, and each batch's page with its progress, callbacks and members."""

from typing import Final

from starlette.responses import Response

from redrive.console.action_results import ActionResult
from redrive.console.charts import bar_segments
from redrive.console.formatting import DISPOSITIONS, Badge, plural
from redrive.console.pages.home import Headline
from redrive.console.request_context import UserContext
from redrive.console.search import Search
from redrive.console.search_syntax import SearchKey
from redrive.jobs.batches import MEMBER_STATES
from redrive.ledger.tables.batches import STATES, BatchView

_BADGES: Final = {
    "running": Badge("run", "run", "running"),
    "succeeded": Badge("ok", "off", "succeeded"),
    "failed": Badge("dead", "bad", "failed"),
    "cancelled": Badge("off", "off", "cancelled"),
}
_SEARCH: Final = Search(
    "Search batches",
    "batches",
    (
        SearchKey("state", "the batch's state", choices=STATES),
        SearchKey("tenant", "the tenant that owns the batch"),
        SearchKey("handler", "the handler of the first member"),
        SearchKey("key", "the batch's idempotency key"),
    ),
    "state:failed tenant:acme",
    infers_keys=True,
)
_MEMBER_SEARCH: Final = Search(
    "Search members",
    "batches",
    (SearchKey("state", "the member's state; leased means running", choices=tuple(MEMBER_STATES)),),
    "state:dead",
    infers_keys=True,
)


@_SEARCH.handles
def list_batches(visit: UserContext) -> Response:
    """List batches, newest first."""
    query, after = _SEARCH.params(visit), visit.param("after")
    page = visit.app.batches.list(
        tenant=visit.tenant,
        state=query.get("state"),
        handler=query.get("handler"),
        key=query.get("key"),
        after=after,
        actor=visit.actor,
    )
    handlers = [view.handler for view in page.items if view.handler]
    return visit.page(
        "batches.html",
        "batches",
        "Batches",
        batches=page.items,
        query=query,
        search_box=_SEARCH.box(visit, tenant=[view.tenant for view in page.items], handler=handlers),
        badges=_BADGES,
        segments=_progress_segments,
        first_url=after and visit.href("/batches", **query),
        next_url=page.next and visit.href("/batches", **query, after=page.next),
    )


@_MEMBER_SEARCH.handles
def show(visit: UserContext) -> Response:
    """Render a batch's page."""
    batches, after = visit.app.batches, visit.param("after")
    view = batches.show(visit.request.path_params["id"], actor=visit.actor)
    visit.select_tenant(view.tenant)
    query, path = _MEMBER_SEARCH.params(visit), f"/batches/{view.id}"
    page = batches.members(view.id, state=query.get("state"), after=after, actor=visit.actor)
    return visit.page(
        "batch.html",
        "batches",
        f"Batch {view.key or view.id}",
        view=view,
        headline=_headline(view),
        members=page.items,
        search_box=_MEMBER_SEARCH.box(visit),
        dispositions=DISPOSITIONS,
        segments=_progress_segments,
        first_url=after and visit.href(path, **query),
        next_url=page.next and visit.href(path, **query, after=page.next),
    )


def cancel(visit: UserContext) -> Response:
    """Cancel the batch."""
    batch_id = visit.request.path_params["id"]
    view = visit.app.batches.cancel(batch_id, reason=visit.form.get("reason", ""), actor=visit.actor)
    visit.select_tenant(view.tenant)
    message = f"Cancelled the batch, with {view.cancelled:,} of its {plural(view.total, 'job')} cancelled so far."
    shortfalls = []
    if view.running:
        shortfalls.append(f"{view.running:,} running can still succeed.")
    if view.waiting:
        shortfalls.append(f"{view.waiting:,} still waiting. Jobs that were also requested outside this batch will run.")
    return visit.report(ActionResult(message, shortfalls), f"/batches/{view.id}")


def _headline(view: BatchView) -> Headline:
    badge, unfinished = _BADGES[view.state], view.waiting + view.running
    title = f"{view.succeeded:,} of {plural(view.total, 'job')} succeeded"
    if view.state == "succeeded":
        lead = "The batch has succeeded."
    elif view.state == "cancelled":
        lead = f"Cancelled by {view.cancelled_by}: {view.cancel_reason}"
    elif view.closed_at is not None or view.cancelled:
        lead = "The batch cannot succeed, because a member was cancelled or its dead letter was discarded."
    elif view.dead:
        lead = f"The batch can succeed only after a replay of {plural(view.dead, 'dead letter')}."
    elif unfinished:
        lead = f"The batch is waiting for {plural(unfinished, 'job')}."
    else:
        lead = "All members have finished. The batch succeeds when a worker next checks it."
    return Headline(badge.icon, badge.tone, title, lead)


def _progress_segments(view: BatchView) -> list[tuple[str, float, float]]:
    """Return the segments of a batch's progress bar as (CSS class, start, width), in percent."""
    return bar_segments((view.succeeded, view.running, view.dead, view.cancelled, view.waiting), view.total)
