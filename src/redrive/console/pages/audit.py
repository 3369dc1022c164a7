"""The audit log page and its CSV export."""

from datetime import datetime
from typing import Final

from starlette.responses import Response

from redrive.access.audit import csv_lines
from redrive.access.audit_descriptions import REFUSED, AuditChange
from redrive.console import filters
from redrive.console.downloads import CSV, stream_file
from redrive.console.request_context import UserContext
from redrive.console.search import Search
from redrive.console.search_syntax import SearchKey
from redrive.domain.actor import Role, require_permission
from redrive.domain.units import DAY
from redrive.ledger.queries.criteria import AuditFilter

ACTIONS: Final = {
    "gate": "pauses",
    "redrive": "replays",
    "destination": "destinations",
    "delivery": "deliveries",
    "limit": "limits",
    "schedule": "schedules",
    "token": "tokens",
    "access": "permission denials",
}
SOURCES: Final = ("console", "cli", "api", "library")
SEARCH: Final = Search(
    "Audit log",
    "audit",
    (
        SearchKey("actor", "the user or token that made the change: the whole name, or the part before @"),
        SearchKey("action", "an action such as gate.paused, or a prefix such as gate", examples=tuple(ACTIONS)),
        SearchKey("target", "the ID or name of the destination, replay, tenant or other object"),
        SearchKey("source", "the interface that was used, such as console or cli", examples=SOURCES),
        SearchKey("since", "only entries at or after this time: a timestamp, or an age such as 2h", datetime),
        SearchKey("until", "only entries before this time: a timestamp, or an age such as 2h", datetime),
    ),
    example="actor:ann action:gate since:24h",
    text_help="part of an actor, target or reason",
)

_REPLAY_VERBS: Final = {
    "plan": "planned",
    "approve": "approved",
    "reject": "rejected",
    "start": "started",
    "halt": "halted",
    "resume": "resumed",
    "rate": "changed the rate of",
    "end": "ended",
    "done": "finished",
    "expired": "expired",
}


def describe_action(one: AuditChange) -> str:
    """Describe an audit entry's action (``did``) without its target ID, which is displayed separately."""
    noun, _, verb = one.entry.action.partition(".")
    if noun == "redrive" and verb in _REPLAY_VERBS:
        return f"{_REPLAY_VERBS[verb]} a replay"
    # A target with an underscore as its fourth character is an ID, such as dlv_... or dst_...
    return one.did.replace(one.entry.target, "").strip() if one.entry.target[3:4] == "_" else one.did


def _format_people(count: int) -> str:
    return {0: "the system", 1: "1 person"}.get(count, f"{count:,} people")


def _audit_filter(visit: UserContext) -> AuditFilter:
    require_permission(visit.actor, Role.VIEWER, "view the audit log", None)
    return AuditFilter(
        text=visit.param("q"),
        actor=visit.param("actor"),
        target=visit.param("target"),
        action=visit.param("action"),
        source=visit.param("source"),
        since=filters.parse_past_time(visit, "since", visit.now),
        until=filters.parse_past_time(visit, "until", visit.now),
    )


@SEARCH.handles
def list_entries(visit: UserContext) -> Response:
    """List audit entries, newest first."""
    query = SEARCH.params(visit)
    if (time_range := filters.time_range_params(visit)) is not None:
        return visit.redirect("/audit", **{**query, **time_range})
    page = visit.app.audit.list(_audit_filter(visit), after=visit.param("after"), limit=50)
    changes, people = visit.app.audit.recent_activity(visit.now - visit.now % DAY)
    title = f"{changes} change{'' if str(changes) == '1' else 's'} since midnight, by {_format_people(people)}"
    if not changes.count:
        title = "No changes since midnight"
    return visit.page(
        "audit.html",
        "audit",
        "Audit log",
        title_text=title if not query else "Matching entries" if page.items else "No matching entries",
        found=page.items,
        next=page.next,
        refused=REFUSED,
        did=describe_action,
        search_box=SEARCH.box(visit, actor=(change.entry.actor for change in page.items)),
        query=query,
    )


def download(visit: UserContext) -> Response:
    """Stream the matching entries as CSV, oldest first, with their stored values."""
    return stream_file("audit.csv", CSV, csv_lines(visit.app.audit.export(_audit_filter(visit))))
