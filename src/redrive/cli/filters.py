"""Filter options, pagination and JSON output shared by the list commands."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from redrive.cli.session import Session
from redrive.cli.values import complete_destination, complete_handler, read_past
from redrive.domain.delivery import Disposition
from redrive.domain.outcome import Category
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import NO_DESTINATION, NOWHERE

if TYPE_CHECKING:
    from redrive.ledger.queries.criteria import DeadFilter, DeliveryFilter

ALL_PAGE: Final = 500
"""Page size used with ``--all``."""


def _filter(annotation: Any, name: str, text: str, metavar: str | None = "NAME", **more: Any) -> Any:
    return Annotated[annotation, typer.Option(name, help=text, metavar=metavar, rich_help_panel="Filters", **more)]


COMMON_FILTERS: Mapping[str, Any] = {
    "tenant": _filter(str | None, "--tenant", "Filter by tenant"),
    "scope": _filter(str | None, "--scope", "Filter by scope, a label within the tenant"),
    "destination": _filter(
        str | None,
        "--destination",
        "Filter by destination name or ID; - selects jobs without one",
        autocompletion=complete_destination,
    ),
    "handler": _filter(str | None, "--handler", "Filter by handler", autocompletion=complete_handler),
    "event_type": _filter(str | None, "--event-type", "Filter by event type", "TYPE"),
    "category": _filter(
        Category | None,
        "--category",
        "Filter by the last outcome category, such as handler_error",
        None,
        show_choices=False,
    ),
    "since": _filter(str | None, "--since", "Start of the time range: a timestamp, or an age such as 2h", "TIME"),
    "until": _filter(
        str | None, "--until", "End of the time range, exclusive: a timestamp, or an age such as 2h", "TIME"
    ),
    "redrive": _filter(str | None, "--redrive", "Only deliveries sent by this replay (rdr_...)", "ID"),
    "ambiguous": _filter(
        bool | None,
        "--ambiguous/--not-ambiguous",
        "Filter by whether an attempt may have taken effect without confirmation",
        None,
    ),
}
LIST_FILTERS: Mapping[str, Any] = {
    **COMMON_FILTERS,
    "state": _filter(
        list[str] | None,
        "--state",
        "Filter by state: waiting, leased, delivered, no_op, dead or cancelled; repeatable",
        "STATE",
    ),
    "held": _filter(
        bool | None,
        "--held/--not-held",
        "Filter by whether an operator or a disabled destination holds the delivery",
        None,
    ),
    "event_id": _filter(str | None, "--event-id", "Filter by the event ID that the publisher supplied", "TEXT"),
    "key": _filter(str | None, "--key", "Filter by idempotency key", "TEXT"),
}
After = Annotated[
    str | None, typer.Option("--after", help="Pagination cursor from the previous page", metavar="CURSOR")
]
Limit = Annotated[int, typer.Option("--limit", help="Maximum number of results")]
All = Annotated[bool, typer.Option("--all", help="List all results, ignoring --limit")]


def print_pages(session: Session, pages: Iterator[Any], show: Any, nothing: Callable[[], str]) -> None:
    """Print each page as a table, followed by the cursor of the next page."""
    found, cursor = False, None
    for page in pages:
        cursor = page.next
        if page.items:
            show(page.items)
            found = True
    if not found:
        session.out.note(nothing())
    elif cursor is not None:
        session.out.note(f"for more results, pass --after {cursor}, or --all")


def pages(search: Callable[[str | None, int], Any], after: str | None, limit: int, every: bool) -> Iterator[Any]:
    """Yield one page, or all pages lazily if ``every`` is true."""
    if not every:
        yield search(after, limit)
        return
    while True:
        page = search(after, ALL_PAGE)
        yield page
        after = page.next
        if after is None:
            return


def shown(pages: Iterator[Any], names: Mapping[str, str], following: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield the items as JSON objects, and store the next page's cursor in ``following``."""
    for page in pages:
        for item in page.items:
            yield named(item.as_dict(), names)
        following["next"] = page.next


def named(shown: dict[str, Any], names: Mapping[str, str]) -> dict[str, Any]:
    """Add ``destination_name`` to a record's JSON."""
    return {**shown, "destination_name": names.get(shown["destination"])}


def destination_id(session: Session, name: str | None, tenant: str | None) -> str | None:
    """Resolve a webhook destination's name to its ID. Other names, such as job destinations, are returned as is."""
    if name is None or name.startswith("dst_"):
        return name
    found = [item for item in session.app().destinations.list(tenant=tenant) if item.name == name]
    if len(found) > 1:
        tenants = ", ".join(sorted(item.tenant for item in found))
        raise InvalidInput(
            f"tenants {tenants} each have a destination {name!r}", param="tenant", hint="pass --tenant to choose one"
        )
    return found[0].destination_id if found else name


def nothing(session: Session, what: str, filters: DeadFilter | DeliveryFilter) -> str:
    """Return the message for an empty result, with a suggestion if a filter contains an unknown name."""
    wrong = session.operations.naming.unknown(filters)
    if wrong is None:
        return f"no {what} matches"
    return f"no {what} matches; {wrong.message}" + (f" ({wrong.hint})" if wrong.hint else "")


def common_filter(session: Session, options: Mapping[str, Any]) -> dict[str, Any]:
    """Parse the filters that deliveries and dead letters share."""
    now = session.now()
    category = options["category"]
    destination = destination_id(session, options["destination"], options["tenant"])
    return {
        "tenant": options["tenant"],
        "scope": options["scope"],
        "destination": NO_DESTINATION if destination == NOWHERE else destination,
        "handler": options["handler"],
        "event_type": options["event_type"],
        "category": None if category is None else category.value,
        "since": read_past(options["since"], now, "since"),
        "until": read_past(options["until"], now, "until"),
        "ambiguous": options["ambiguous"],
        "redrive": options["redrive"],
    }


def delivery_filter(session: Session, options: Mapping[str, Any]) -> DeliveryFilter:
    """Build a delivery filter from the options."""
    from redrive.ledger.queries.search import DeliveryFilter

    states = None
    if options["state"]:
        states = tuple(_state(word) for text in options["state"] for word in text.split(","))
    return DeliveryFilter(
        **common_filter(session, options),
        dispositions=states,
        held=options["held"],
        event_key=options["event_id"],
        key=options["key"],
    )


def _state(word: str) -> Disposition:
    with contextlib.suppress(KeyError):
        return Disposition[word.strip().upper()]
    known = ", ".join(item.label for item in Disposition)
    raise InvalidInput(f"unknown state {word!r}", param="state", hint=f"one of: {known}")
